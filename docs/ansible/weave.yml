# Joins Docker hosts into one encrypted network. ../ansible.md describes the variables.
- name: Bring up the weave network
  hosts: weave
  become: true
  gather_facts: false
  vars:
    options: "{{ weave_options | default([]) }}"
    peers: "{{ groups.weave | difference([inventory_hostname]) | map('extract', hostvars, 'weave_address') | sort }}"
    # A host launches again when this changes. Peers are left out: a new host connects to the old ones.
    launch_id: "{{ [weave_package | basename, weave_password, options] | to_json | hash('sha256') }}"

  tasks:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ weave_package }}"
        dest: /var/cache/weave-cli.deb
        mode: "0644"

    - name: Install the package
      ansible.builtin.apt:
        deb: /var/cache/weave-cli.deb

    - name: Write the password
      ansible.builtin.copy:
        content: "{{ weave_password }}"
        dest: /etc/weave-password
        mode: "0600"
      diff: false

    - name: Check whether weave runs with these settings
      ansible.builtin.shell:
        cmd: weave status && grep -qxFf - /var/lib/weave-launch-id
        stdin: "{{ launch_id }}"
      register: current
      no_log: true # the ID is derived from the password
      check_mode: false
      changed_when: false
      failed_when: false

    - name: Build the image while the old router still runs
      ansible.builtin.command: weave setup
      when: current.rc != 0

    - name: Launch, one host at a time
      ansible.builtin.shell:
        cmd: >-
          weave stop &&
          weave launch --password-file /etc/weave-password {{ (options + peers) | map('quote') | join(' ') }}
      when: current.rc != 0
      throttle: 1

    - name: Record the settings
      ansible.builtin.copy:
        content: "{{ launch_id }}"
        dest: /var/lib/weave-launch-id
        mode: "0600"
      diff: false

    - name: Wait until all hosts are connected
      ansible.builtin.command: weave status -o json
      register: status
      until: status.rc == 0 and (status.stdout | from_json).data.router.connections.established >= peers | length
      retries: 45
      delay: 2
      changed_when: false
      when: not ansible_check_mode
