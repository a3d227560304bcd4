# Installs, changes and upgrades the cluster of inventory.yml: ansible-playbook -i inventory.yml hotspare.yml
# With `-e hotspare_state=absent`, it removes the cluster and leaves the service running on its primary.

- name: Install or upgrade the packages, one node at a time
  hosts: hotspare
  become: true
  gather_facts: false
  serial: 1
  tasks:
    - when: hotspare_state | default('present') == 'present'
      block:
        - name: Copy the packages
          ansible.builtin.copy:
            src: "{{ item }}"
            dest: /var/cache/hotspare-packages/
            mode: "0644"
          loop: "{{ query('fileglob', hotspare_packages) }}"
          register: copied

        - name: Look for a running cluster
          ansible.builtin.stat:
            path: /run/hotspare-config/active
          register: active

        - name: Install the packages in one step, because they must have the same version
          ansible.builtin.apt:
            deb: "{{ copied.results | map(attribute='dest') | join(',') }}"
            install_recommends: false
          register: installed

        - name: Wait until the cluster is OK before the next node
          ansible.builtin.command: hotspare status --wait
          changed_when: false
          when: installed is changed and active.stat.exists

- name: Configure the cluster
  hosts: hotspare
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - when: hotspare_state | default('present') == 'present'
      block:
        - name: Generate the node's key
          ansible.builtin.shell:
            cmd: install -d /etc/hotspare && hotspare keygen > /etc/hotspare/node.pub
            creates: /etc/hotspare/node.key

        - name: Read the public key
          ansible.builtin.slurp:
            path: /etc/hotspare/node.pub
          register: public_key

        - name: Write the configuration
          ansible.builtin.template:
            src: cluster.kdl.j2
            dest: /etc/hotspare/cluster.kdl
            mode: "0644"
            validate: hotspare check %s

        - name: Apply it
          ansible.builtin.command: hotspare apply --json
          register: applied
          changed_when: (applied.stdout | from_json).changed | default(false)

        - name: Start the daemons
          ansible.builtin.systemd_service:
            name: hotspare.target
            enabled: true
            state: started

        - name: Wait until the configuration is in effect and the cluster is OK
          ansible.builtin.command: hotspare status --wait
          changed_when: false

    - when: hotspare_state | default('present') == 'absent'
      block:
        - name: Dissolve the cluster, which needs SSH between the nodes
          ansible.builtin.command:
            cmd: hotspare dissolve --keep-address --yes
            removes: /etc/hotspare/cluster.kdl
          run_once: true

        - name: Remove the packages
          ansible.builtin.apt:
            name: hotspare
            state: absent
            purge: true

        - name: Delete their copies
          ansible.builtin.file:
            path: /var/cache/hotspare-packages
            state: absent
