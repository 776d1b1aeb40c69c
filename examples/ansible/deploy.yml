# Deploys a release to one real server after the other. See docs/ansible-and-puppet.md.
#
#     ansible-playbook -i inventory.ini deploy.yml -e release=1.4.2

- name: Deploy to the real servers
  hosts: real_servers
  serial: 1
  become: true
  gather_facts: false
  vars:
    director: "{{ groups.directors | first }}"  # with share_drains, any director will do
    deploy_command: /usr/local/bin/deploy {{ release | quote }}
    release_file: /var/lib/deployed-release
  tasks:
    - name: Look whether the server needs this release
      ansible.builtin.copy: &note_release
        content: "{{ release }}\n"
        dest: "{{ release_file }}"
        mode: "0644"
      check_mode: true
      register: noted

    - name: Deploy while the server is drained
      when: noted is changed
      block:
        - name: Drain the server, unless it is the last one that serves
          ansible.builtin.command: pyvrrp drain {{ inventory_hostname }} --unless-last --wait 20m
          delegate_to: "{{ director }}"

        - name: Forget the old release  # so that each later run repairs a failed deployment, also a rollback
          ansible.builtin.file:
            path: "{{ release_file }}"
            state: absent

        - name: Deploy
          ansible.builtin.command: "{{ deploy_command }}"

        - name: Undrain the server, and wait for its health checks
          ansible.builtin.command: pyvrrp undrain {{ inventory_hostname }} --wait 2m
          delegate_to: "{{ director }}"

        - name: Note the release
          ansible.builtin.copy: *note_release
