# Each host must be listed under its host name, and the candidates must already have the units.
hotspare:
  hosts:
    alpha: { hotspare_link: 192.0.2.1 }
    beta: { hotspare_link: 192.0.2.2 }
    witness: { hotspare_link: 192.0.2.4 }
  vars:
    # The files of one version, on the machine that runs Ansible.
    hotspare_packages: packages/hotspare_*.deb
    hotspare_cluster: web
    hotspare_candidates: [alpha, beta]
    hotspare_units: [nginx.service]
    hotspare_addresses: [192.0.2.100/24]
    hotspare_interface: eth1
