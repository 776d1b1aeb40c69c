# Deploys a release to one real server after the other. See docs/ansible-and-puppet.md.
#
#     ansible-playbook -i inventory.ini deploy.yml -e release=1.4.2

- name: Find the servers that a failed run has left out of the pool
  hosts: real_servers
  become: true
  gather_facts: false
  max_fail_percentage: 0  # any_errors_fatal would also stop at a director that is down, despite ignore_unreachable
  vars:
    director: &director "{{ groups.directors | first }}"  # with share_drains, any director will do
    pools: []
  tasks:
    - name: Ask the director
      ansible.builtin.command: pyvrrp show {{ inventory_hostname }} --json
      delegate_to: "{{ director }}"
      register: shown
      check_mode: false
      changed_when: false
      failed_when: false
      ignore_unreachable: true

    - name: Stop if the director cannot tell
      ansible.builtin.fail:
        msg:
          - "{{ shown.stderr | default(shown.msg, true) }}"
          - If the director {{ director }} is down, name another one with "-e director=NAME".
      when: shown.rc | default(1) != 0

    - name: Ask the other directors too  # with ha_suspend, a backup has only old results
      ansible.builtin.command: pyvrrp show {{ inventory_hostname }} --json
      delegate_to: "{{ item }}"
      loop: "{{ groups.directors | difference([director]) }}"
      register: others
      check_mode: false
      changed_when: false
      failed_when: false
      ignore_unreachable: true
      when: (shown.stdout | from_json).lvs.suspended | length > 0

    - name: Keep the results of the checks that run
      ansible.builtin.set_fact:
        pools: "{{ pools + lvs.virtual_servers | rejectattr('name', 'in', lvs.suspended) | list }}"
      loop: "{{ [shown] + others.results }}"
      loop_control:
        label: "{{ item.item | default(director) }}"
      vars:
        lvs: "{{ (item.stdout | from_json).lvs }}"
      when: item.rc | default(1) == 0

    - name: Stop if no director checks a pool
      ansible.builtin.fail:
        msg: ha_suspend has stopped the checks of {{ unchecked | join(', ') }}, and no master in the inventory answers.
      vars:
        names: "{{ (shown.stdout | from_json).lvs.virtual_servers | map(attribute='name') | list }}"
        unchecked: "{{ names | difference(pools | map(attribute='name') | list) }}"
      when: unchecked | length > 0

    - name: Sort the servers
      ansible.builtin.group_by:
        key: out_of_pool
      changed_when: false
      vars:
        entries: "{{ pools | map(attribute='real_servers') | flatten | rejectattr('sorry') | list }}"
      when: entries | selectattr('alive') | rejectattr('drained') | list != entries

- name: Deploy to the real servers, first to those that are out of the pool
  hosts: out_of_pool:real_servers
  serial: 1
  become: true
  gather_facts: false
  vars:
    director: *director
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

    - name: Stop at a server that has this release, but is down or was drained by hand
      ansible.builtin.fail:
        msg: >-
          This server is out of the pool. Repair it, and run "pyvrrp undrain {{ inventory_hostname }} --wait 2m" on a
          director. Or leave it out, with "--limit '!{{ inventory_hostname }}'".
      when: noted is not changed and 'out_of_pool' in group_names

    - name: Deploy while the server is drained
      when: noted is changed
      block:
        - name: Forget the old release  # first, so that a run with any release repairs what a later step leaves behind
          ansible.builtin.file:
            path: "{{ release_file }}"
            state: absent

        - name: Drain the server, unless it is the last one that serves
          ansible.builtin.command: pyvrrp drain {{ inventory_hostname }} --unless-last --wait 20m
          delegate_to: "{{ director }}"

        - name: Deploy
          ansible.builtin.command: "{{ deploy_command }}"

        - name: Undrain the server, and wait for its health checks
          ansible.builtin.command: pyvrrp undrain {{ inventory_hostname }} --wait 2m
          delegate_to: "{{ director }}"

        - name: Note the release
          ansible.builtin.copy: *note_release

      rescue:
        - name: Say how to go on
          ansible.builtin.fail:
            msg: >-
              This server may stay drained. Correct the cause above, and run the playbook again, or go back with
              "-e release=FORMER".
