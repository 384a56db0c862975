# Joins Docker hosts into an encrypted mesh. ../guides/ansible.md describes the variables.
- name: Bring up the weave network
  hosts: weave
  become: true
  gather_facts: false
  vars:
    options: "{{ weave_options | default([]) | map('quote') | join(' ') }}"
    # The first host of the inventory starts the network and invites the others.
    first: "{{ groups.weave[0] }}"
    peers: "{{ groups.weave | difference([inventory_hostname]) | map('extract', hostvars, 'weave_address') | sort }}"
    # A host launches again when this changes. Peers are left out: a new host connects to the old ones.
    launch_id: "{{ [weave_package | basename, weave_password | default(''), options] | to_json | hash('sha256') }}"

  tasks:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ weave_package }}"
        dest: /var/cache/weave-cli.deb
        mode: "0644"

    - name: Install the package
      ansible.builtin.apt:
        deb: /var/cache/weave-cli.deb

    - name: Check whether weave runs with these settings
      ansible.builtin.shell:
        cmd: weave status && grep -qxFf - /var/lib/weave-launch-id
        stdin: "{{ launch_id }}"
      register: current
      check_mode: false
      changed_when: false
      failed_when: false
      no_log: true # the ID may be derived from a password

    - name: Build the image while the old router still runs
      ansible.builtin.command: weave setup
      when: current.rc != 0

    - name: Launch with a shared password
      when: current.rc != 0 and weave_password is defined
      block:
        - name: Write the password
          ansible.builtin.copy:
            content: "{{ weave_password }}"
            dest: /etc/weave-password
            mode: "0600"
          diff: false

        - name: Launch, one host at a time
          ansible.builtin.shell:
            cmd: >-
              weave stop &&
              weave launch --password-file /etc/weave-password {{ options }} {{ peers | map('quote') | join(' ') }}
          throttle: 1

    - name: Launch the first host
      ansible.builtin.shell: weave stop && weave launch --encrypt {{ options }}
      when: current.rc != 0 and weave_password is undefined and inventory_hostname == first

    - name: Launch the other hosts
      when: current.rc != 0 and weave_password is undefined and inventory_hostname != first and not ansible_check_mode
      block:
        - name: Create an invitation
          ansible.builtin.command: weave invite -o json --address {{ hostvars[first].weave_address | quote }}
          delegate_to: "{{ first }}"
          register: invitation
          no_log: true
          changed_when: false

        - name: Join, one host at a time
          ansible.builtin.shell:
            cmd: weave stop && weave launch --join-file - {{ options }}
            stdin: "{{ (invitation.stdout | from_json).data.invitations[0].token }}"
          register: joined
          no_log: true # Ansible would log the token
          failed_when: false
          throttle: 1

        - name: Remove the invitation, which a member does not use
          ansible.builtin.command: weave invite rm {{ (invitation.stdout | from_json).data.invitations[0].id }}
          delegate_to: "{{ first }}"
          changed_when: false

        - name: Show why the host could not join
          ansible.builtin.fail:
            msg: "{{ joined.stderr }}"
          when: joined.rc != 0

    - name: Record the settings
      ansible.builtin.copy:
        content: "{{ launch_id }}"
        dest: /var/lib/weave-launch-id
        mode: "0600"
      diff: false

    - name: Wait until all hosts are connected
      ansible.builtin.command: weave status -o json
      register: status
      until: status.rc == 0 and (status.stdout | from_json).data.router.connections.established >= groups.weave | length - 1
      retries: 45
      delay: 2
      changed_when: false
      when: not ansible_check_mode
