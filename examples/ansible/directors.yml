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
      ansible.builtin.shell: pyvrrp show --exit-code --json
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

    - name: Make sure that the daemon has switched
      when: "'stopped' not in group_names and not ansible_check_mode"
      block:
        - name: Ask for the versions
          ansible.builtin.shell: dpkg-query --show --showformat '${Version}\n' pyvrrp && pyvrrp show vrrp --json
          register: versions
          changed_when: false

        - name: Refuse to continue with the old program
          ansible.builtin.fail:
            msg: The daemon still runs the old program. Run "pyvrrp restart" on this director, which says why.
          vars:
            daemon: "{{ (versions.stdout_lines[1:] | join | from_json).daemon }}"
          when: >-
            not versions.stdout.startswith(daemon.version)
            or (installed is changed and daemon.started == (state.stdout | from_json).daemon.started)

- name: Test the new files on all directors, before any of them changes
  hosts: stopped:backups:masters
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    configuration: "{{ lookup('ansible.builtin.template', inventory_hostname + '.conf') }}"
  tasks:
    # Keep each no_log. Otherwise Ansible writes the file, with its key and passwords, into its output or the journal.
    - name: Read the template
      block:
        - name: Try the template  # with -vvv, a lookup that fails prints the file despite no_log
          ansible.builtin.template: &configuration_file
            src: "{{ inventory_hostname }}.conf"
            dest: /etc/keepalived/keepalived.conf
            mode: "0600"
          no_log: true
          diff: false
          check_mode: true
          changed_when: false
      rescue:
        - name: Refuse a wrong template  # Ansible's message goes on with the whole file
          ansible.builtin.fail:
            msg: "{{ inventory_hostname }}.conf: {{ ansible_failed_result.msg.splitlines()[0].split('String:')[0] }}"

    - name: Look for checks that an interrupted run has left untested
      ansible.builtin.command: cat /var/cache/pyvrrp.untested
      register: unfinished
      check_mode: false
      changed_when: false
      failed_when: false

    - name: Test the file of a stopped director
      when: "'stopped' in group_names and not (ansible_check_mode and state.rc == 127)"
      block:
        - name: Check the file
          ansible.builtin.command:
            cmd: pyvrrp check --json -
            stdin: "{{ configuration }}"
            chdir: /etc/keepalived  # for relative includes
          no_log: true
          register: checked
          check_mode: false
          changed_when: false
          failed_when: false

        - name: Refuse a file with an error
          ansible.builtin.fail:
            msg: "{{ errors + checked.stderr_lines }}"
          vars:
            report: "{{ checked.stdout | default('{}', true) | from_json }}"
            errors: "{{ report.problems | default([]) | selectattr('severity', 'in', ['fatal', 'error']) | list }}"
          when: not checked.stdout or errors | length > 0

    - name: Test the file of a running director
      when: "'stopped' not in group_names"
      block:
        - name: Plan the change
          ansible.builtin.command:
            cmd: pyvrrp reload --plan --strict --json -
            stdin: "{{ configuration }}"
          no_log: true
          register: planned
          check_mode: false
          changed_when: false
          failed_when: false

        - name: Read the plan
          ansible.builtin.set_fact:
            plan: "{{ planned.stdout | default('{}', true) | from_json }}"
          changed_when: plan.changes | default([]) | length > 0

        - name: Refuse a file with a new error, and a change that can cause a split brain
          ansible.builtin.fail:
            msg: "{{ errors + effects + planned.stderr_lines }}"
          vars:
            errors: "{{ (plan.problems | default([]) + plan.messages | default([])) | unique | list }}"
            effects: "{{ plan.changes | default([]) | selectattr('risks') | map(attribute='effect') | list }}"
          when: planned.rc != 0

- name: Configure the directors, the master last
  hosts: stopped:backups:masters
  serial: 1
  become: true
  gather_facts: false
  vars:
    check_timeout: 5m  # for the results of the trackers and health checks
    may_fail: []  # the names of those that fail on purpose, such as "track_script is_primary"
    running: "{{ ansible_play_hosts_all | reject('in', groups.stopped | default([])) | list }}"
    # The trackers and checks that are new for any director. One that was stopped has no plan of its own.
    new_checks: >-
      {{ ansible_play_hosts_all | map('extract', hostvars) | map(attribute='plan.untested', default=[]) | flatten }}
    unfinished_checks: "{{ ansible_play_hosts_all | map('extract', hostvars, ['unfinished', 'stdout_lines']) | flatten }}"
    untested: "{{ (new_checks + unfinished_checks) | unique | list }}"
  tasks:
    - name: Refuse a health check that no director of this run can test
      ansible.builtin.fail:
        msg: ha_suspend has stopped the checks of {{ item }} on all directors of this run. Include the master.
      loop: "{{ suspended | unique | list }}"
      vars:
        statuses: "{{ running | map('extract', hostvars, ['state', 'stdout']) | map('from_json') | list }}"
        suspended: "{{ statuses | map(attribute='lvs.suspended', default=[]) | flatten }}"
        pool: "{{ statuses[0].lvs.virtual_servers | selectattr('name', '==', item) | first }}"
        changed_pools: "{{ untested | difference(may_fail) | map('regex_replace', '^.*? in ', '') | list }}"
      when:
        - groups.directors | difference(ansible_play_hosts_all) | length > 0
        - suspended.count(item) == running | length
        - (pool.protocol ~ ' ' ~ pool.address) in changed_pools

    - name: Change this director, or undo the whole change
      block:
        - name: Note the untested checks  # after the reload, they would not be new for the next run
          ansible.builtin.copy:
            content: "{{ untested | join('\n') }}\n"
            dest: /var/cache/pyvrrp.untested
            mode: "0644"
          when: untested | length > 0

        - name: Write the configuration
          ansible.builtin.template:
            <<: *configuration_file
            backup: "{{ 'stopped' not in group_names }}"
          diff: false  # it contains the signing key
          register: written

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

        - name: Apply the file
          when:
            - not ansible_check_mode
            - "'stopped' in group_names or plan.changes | length > 0 or untested | length > 0"
          block:
            - name: Reload  # and wait for the trackers and health checks, also after a start
              ansible.builtin.command: pyvrrp reload --wait {{ check_timeout }} --json
              register: reloaded
              failed_when: reloaded.rc not in [0, 6]

            - name: Continue only if each new or changed tracker and health check has passed
              ansible.builtin.fail:
                msg: "{{ failures }}"
              vars:
                report: "{{ reloaded.stdout | from_json }}"
                required: "{{ (untested + report.untested) | difference(may_fail) }}"
                failures: "{{ report.not_passed | selectattr('name', 'in', required) | list }}"
              when: failures | length > 0

        - name: Continue only if this director is MASTER or BACKUP
          ansible.builtin.command: pyvrrp show --exit-code
          register: new_state
          until: new_state.rc in [0, 10, 12]
          retries: 30
          delay: 2
          changed_when: false
          failed_when: new_state.rc not in [0, 10, 12]
          when: not ansible_check_mode

      # The backups go back too: a check that fails only on a master would fail there after the next failover.
      rescue:
        - name: Restore the files
          ansible.builtin.command: mv {{ hostvars[item].written.backup_file | quote }} /etc/keepalived/keepalived.conf
          delegate_to: "{{ item }}"
          loop: &master_first "{{ running | reverse | list }}"
          ignore_unreachable: true
          when: hostvars[item].written.backup_file is defined

        - name: Restore the running configurations  # after a reload without changes, --previous would undo an older one
          ansible.builtin.command: pyvrrp reload {{ previous }} --wait {{ check_timeout }}
          delegate_to: "{{ item }}"
          loop: *master_first
          vars:
            report: "{{ hostvars[item].reloaded.stdout | default('{}', true) | from_json }}"
            previous: "{{ '--previous' if report.changes | default([]) else '' }}"
          register: restored
          failed_when: restored.rc not in [0, 6]
          when: hostvars[item].reloaded.rc is defined and hostvars[item].plan.changes | length > 0

        - name: Forget the checks of the undone change
          ansible.builtin.file: &forget_checks
            path: /var/cache/pyvrrp.untested
            state: absent
          delegate_to: "{{ item }}"
          loop: *master_first
          ignore_unreachable: true
          when: hostvars[item].unfinished.rc != 0

        - name: Say how to go on
          ansible.builtin.fail:
            msg: >-
              The change has failed on this director, as shown above. Each director that was running has the configuration
              from before this run. Correct the file, and run the playbook again.

- name: Clean up
  hosts: stopped:backups:masters
  become: true
  gather_facts: false
  tasks:
    - name: Forget the checks, which have passed
      ansible.builtin.file: *forget_checks

    - name: Delete the copy of the former file
      ansible.builtin.file:
        path: "{{ written.backup_file }}"
        state: absent
      when: written.backup_file is defined
