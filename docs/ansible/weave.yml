# Joins Docker hosts into an encrypted mesh. ../guides/ansible.md describes the variables.
- name: Bring up the weave network
  hosts: weave
  become: true
  gather_facts: false
  vars:
    options: "{{ weave_options | default([]) | map('quote') | join(' ') }}"
    peers: "{{ groups.weave | difference([inventory_hostname]) | map('extract', hostvars, 'weave_address') | sort }}"
    # A host launches again when this changes. Peers are left out: a new host connects to the old ones.
    launch_id: "{{ [weave_package | basename, weave_password | default(''), options] | to_json | hash('sha256') }}"
    # A host that has stored options changes them with relaunch, which rolls back if it fails.
    verb: "{{ 'launch' if weave_state == 'new' else 'relaunch' }}"
    # The hosts of this run that are known to have no secret. Any other host may be a member.
    outsiders: >-
      {{ ansible_play_hosts | map('extract', hostvars) | selectattr('weave_state', 'in', ['new', 'unencrypted'])
         | map(attribute='inventory_hostname') | list }}

  tasks:
    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ weave_package }}"
        dest: /var/cache/weave-cli.deb
        mode: "0644"
      tags: install

    - name: Install the package
      ansible.builtin.apt:
        deb: /var/cache/weave-cli.deb
      tags: install

    - name: Read the stored configuration
      ansible.builtin.command: weave status config -o json
      register: stored
      check_mode: false
      changed_when: false
      failed_when: stored.rc != 0 and 'router-absent' not in stored.stdout and not ansible_check_mode

    - name: Classify the host
      ansible.builtin.set_fact:
        weave_state: >-
          {{ 'new' if 'router' not in config.daemons | map(attribute='name')
             else 'unencrypted' if config.encryption == 'none' else 'member' }}
      vars:
        config: "{{ (stored.stdout | from_json).data if stored.rc == 0 else {'daemons': []} }}"

    - name: Check whether weave runs with these settings
      ansible.builtin.shell:
        cmd: weave status && grep -qxFf - /var/lib/weave-launch-id
        stdin: "{{ launch_id }}"
      register: current
      check_mode: false
      changed_when: false
      failed_when: false
      no_log: true # the ID may be derived from a password

    - name: Build the image on all hosts at once
      ansible.builtin.command: weave setup
      when: current.rc != 0

    - name: Launch with a shared password
      when: weave_password is defined and (current.rc != 0 or weave_state != 'member')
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
              weave {{ verb }} --password-file /etc/weave-password {{ options }}
              {{ '&& weave connect' if weave_state != 'new' and peers else '' }} {{ peers | map('quote') | join(' ') }}
          throttle: 1

    - name: Relaunch the members, one host at a time
      ansible.builtin.command: weave relaunch {{ options }}
      when: weave_password is undefined and current.rc != 0 and weave_state == 'member'
      throttle: 1

    - name: Add the other hosts
      when: weave_password is undefined and outsiders | length > 0 and not ansible_check_mode
      vars:
        # A mesh is started only if no host of the inventory can be in one.
        founder: "{{ '' if groups.weave | difference(outsiders) else groups.weave[0] }}"
        joins: "{{ weave_state != 'member' and inventory_hostname != founder }}"
      block:
        - name: Start the mesh
          ansible.builtin.command: weave {{ verb }} --encrypt {{ options }}
          when: inventory_hostname == founder

        - name: Ask the running members for the size of their mesh
          ansible.builtin.command: weave status members -o json
          loop: "{{ [founder] if founder else groups.weave | reject('in', outsiders) | list }}"
          delegate_to: "{{ item }}"
          when: inventory_hostname == outsiders[0] # with run_once, an unreachable member would end the play
          register: survey
          ignore_unreachable: true
          changed_when: false
          failed_when: false

        # A host that has started a mesh of its own has fewer members than the others.
        - name: Choose an inviter in the largest mesh, if possible one with an address
          ansible.builtin.set_fact:
            inviter: >-
              {%- set best = namespace(host='', rank=[0, true]) -%}
              {%- for result in hostvars[outsiders[0]].survey.results if result.rc | default(1) == 0 -%}
                {%- set rank = [(result.stdout | from_json).data.members | length, 'weave_address' in hostvars[result.item]] -%}
                {%- if rank > best.rank -%}{%- set best.host = result.item -%}{%- set best.rank = rank -%}{%- endif -%}
              {%- endfor -%}
              {{ best.host }}
          when: joins | bool

        - name: Refuse to start a second mesh
          ansible.builtin.fail:
            msg: No running member can invite this host. Fix the other hosts, and run the play without --limit.
          when: joins | bool and not inviter

        - name: Create an invitation
          ansible.builtin.command: weave invite -o json {{ route }}
          vars:
            route: >-
              {{ '--address ' ~ hostvars[inviter].weave_address | quote if 'weave_address' in hostvars[inviter]
                 else '--dial ' ~ own_address | quote if own_address else '' }}
            own_address: "{{ hostvars[inventory_hostname].weave_address | default('') }}"
          delegate_to: "{{ inviter | default(inventory_hostname) }}" # evaluated even if the task is skipped
          when: joins | bool
          register: invitation
          no_log: true
          changed_when: false

        - name: Join, one host at a time
          ansible.builtin.command:
            cmd: weave {{ verb }} --join-file - {{ options }}
            stdin: "{{ (invitation.stdout | from_json).data.invitations[0].token }}"
          when: joins | bool
          register: joined
          no_log: true # Ansible would log the token
          failed_when: false
          throttle: 1

        - name: Remove the invitation of a host that could not join
          ansible.builtin.command: weave invite rm {{ (invitation.stdout | from_json).data.invitations[0].id }}
          delegate_to: "{{ inviter | default(inventory_hostname) }}"
          when: joins | bool and joined.rc != 0
          failed_when: false # the host may have used it up

        - name: Show why the host could not join
          ansible.builtin.fail:
            msg: "{{ joined.stderr }}"
          when: joins | bool and joined.rc != 0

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
