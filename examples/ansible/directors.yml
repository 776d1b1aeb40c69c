# Installs, upgrades and configures the directors without a failover. See docs/ansible-and-puppet.md.
#
#     ansible-playbook -i inventory.ini directors.yml -e package=pyvrrp_VERSION_all.deb

- name: Find the master
  hosts: directors
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Ask for the state
      ansible.builtin.shell: pyvrrp show --exit-code
      register: state
      check_mode: false
      changed_when: false
      # MASTER, BACKUP, FAULT, no instance, no daemon, not installed
      failed_when: state.rc not in [0, 10, 11, 12, 3, 127]

    - name: Sort the directors
      ansible.builtin.group_by:
        key: "{{ {0: 'masters', 3: 'stopped', 127: 'stopped'}.get(state.rc, 'backups') }}"
      changed_when: false
      throttle: 1  # keeps the order of the inventory, so the first director of a new pair becomes master

- name: Install or upgrade the package, on the master last
  hosts: stopped:backups:masters
  serial: 1
  become: true
  gather_facts: false
  tasks:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ package }}"
        dest: /var/cache/pyvrrp.deb
        mode: "0644"
      register: copied

    - name: Install the package  # a running daemon switches to the new program, and keeps its state
      ansible.builtin.apt:
        deb: /var/cache/pyvrrp.deb
      register: installed
      when: not (ansible_check_mode and copied is changed)
      failed_when: installed is failed or 'is still running' in installed.stderr | default('')

- name: Test the new files on all running directors, before any of them changes
  hosts: backups:masters
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Plan the change
      ansible.builtin.command:
        cmd: pyvrrp reload --plan --strict -
        stdin: "{{ lookup('ansible.builtin.template', inventory_hostname + '.conf') }}"
      no_log: true  # otherwise Ansible writes the file, with its key and passwords, into the director's journal
      register: plan
      check_mode: false
      changed_when: "'Changes by' in plan.stdout"
      failed_when: false

    - name: Refuse a damaged file, and a change that can cause a split brain
      ansible.builtin.fail:
        msg: "{{ plan.stdout_lines + plan.stderr_lines }}"
      when: plan.rc != 0

- name: Configure the directors, the master last
  hosts: stopped:backups:masters
  serial: 1
  become: true
  gather_facts: false
  tasks:
    - name: Write the configuration
      ansible.builtin.template:
        src: "{{ inventory_hostname }}.conf"
        dest: /etc/keepalived/keepalived.conf
        mode: "0600"
        validate: pyvrrp check %s
      diff: false  # it contains the signing key

    - name: Reload
      ansible.builtin.command: pyvrrp reload
      when: "'stopped' not in group_names and plan is changed"

    - name: Check the machine before the start
      ansible.builtin.command: pyvrrp doctor --before-start
      changed_when: false
      when: "'stopped' in group_names"

    - name: Start and enable the service
      ansible.builtin.systemd:
        name: pyvrrp
        state: started
        enabled: true
      when: not (ansible_check_mode and state.rc == 127)

    - name: Continue only if this director is MASTER or BACKUP
      ansible.builtin.command: pyvrrp show --exit-code
      register: new_state
      until: new_state.rc in [0, 10, 12]
      retries: 30
      delay: 2
      changed_when: false
      failed_when: new_state.rc not in [0, 10, 12]
      when: not ansible_check_mode
