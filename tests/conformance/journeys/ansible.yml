# What people have Ansible do with a cloud. A task that is run again must change nothing.
- hosts: localhost
  gather_facts: false
  ignore_errors: true  # so that every task has its result
  collections: [openstack.cloud]
  tasks:
    - name: make a project
      project: {name: play, domain: default, description: of a playbook}
    - name: make a user
      identity_user: {name: player, password: not-a-secret-1, domain: default, default_project: play}
    - name: give the user a role
      role_assignment: &role {user: player, role: member, project: play}
    - name: give the role again
      role_assignment: *role
      <<: &unchanged {register: result, failed_when: result is failed or result is changed}
    - name: make a flavor
      compute_flavor: &flavor {name: play, ram: 64, vcpus: 1, disk: 1, is_public: false, extra_specs: {"hw:cpu_cores": 1}}
    - name: make the flavor again
      compute_flavor: *flavor
      <<: *unchanged
    - name: give the project the flavor
      compute_flavor_access: {name: play, project: play}
    - name: make an aggregate
      host_aggregate: {name: play, hosts: [two], metadata: {disk: fast}}
    - name: upload an image
      image: &image {name: play, filename: "{{ playbook_dir }}/ansible.yml", disk_format: raw, tags: [play], properties: {os_distro: cirros}}
    - name: upload the image again
      image: *image
      <<: *unchanged
    - name: make a key pair
      keypair: {name: play}
    - name: make a network
      network: {name: play}
    - name: make a subnet
      subnet: &subnet {name: play, network_name: play, cidr: 10.77.0.0/24, dns_nameservers: [192.0.2.53]}
    - name: make the subnet again
      subnet: *subnet
      <<: *unchanged
    - name: make a subnet pool
      subnet_pool: {name: play, prefixes: ["fd00:77::/48"], default_prefix_length: 64}
    - name: cut a subnet of IPv6 from it
      subnet: &subnet6
        {name: play6, network_name: play, ip_version: 6, subnet_pool: play, ipv6_address_mode: slaac, ipv6_ra_mode: slaac}
    - name: cut that subnet again
      subnet: *subnet6
      <<: *unchanged
    - name: find the network
      networks_info: {name: play}
      register: networks
    - name: find the project
      project_info: {name: play}
      register: projects
    - name: share the network with the project
      neutron_rbac_policy:
        {object_type: network, object_id: "{{ networks.networks[0].id }}", action: access_as_shared,
         target_project_id: "{{ projects.projects[0].id }}", project_id: "{{ networks.networks[0].project_id }}"}
    - name: make a router
      router: &router {name: play, network: public, interfaces: [play, play6]}
    - name: make the router again
      router: *router
      <<: *unchanged
    - name: find the router with its gateway
      routers_info: {name: play}
      register: result
      failed_when: not result.routers[0].external_gateway_info.external_fixed_ips[0].ip_address.startswith("172.24.4.")
    - name: make a security group
      security_group: {name: play}
    - name: make a rule
      security_group_rule: &rule {security_group: play, protocol: tcp, port_range_min: 22, port_range_max: 22, remote_ip_prefix: 0.0.0.0/0}
    - name: make the rule again
      security_group_rule: *rule
      <<: *unchanged
    - name: make a port
      openstack.cloud.port: &port
        {name: play, network: play, security_groups: [play], dns_name: www.play,
         allowed_address_pairs: [{ip_address: 10.77.0.200, mac_address: "02:00:00:00:00:77"}],
         extra_dhcp_opts: [{opt_name: bootfile-name, opt_value: pxelinux.0, ip_version: 4}]}
    - name: make the port again
      openstack.cloud.port: *port
      <<: *unchanged
    - name: make a server group
      server_group: {name: play, policy: anti-affinity}
    - name: boot a server
      server: &server
        {name: play, image: play, flavor: m1.nano, key_name: play, network: play, security_groups: [play], auto_ip: false,
         metadata: {role: web}, userdata: "#cloud-config\n", timeout: 60}
    - name: boot the server again
      server: *server
      <<: *unchanged
    - name: give it a floating IP
      floating_ip: &floating {server: play, network: public, wait: true, timeout: 60}
    - name: give it the floating IP again
      floating_ip: *floating
      <<: *unchanged
    - name: find the floating IP
      floating_ip_info: {floating_network: public}
      register: floating
      failed_when: floating.floating_ips | map(attribute="status") | list != ["ACTIVE"]
    - name: add to its metadata
      server_metadata: {name: play, metadata: {tier: front}}
    - name: make a volume type
      volume_type: {name: play, is_public: true, extra_specs: {thin_provisioning_support: "<is> True"}}
    - name: make a volume
      volume: &volume {name: play, size: 1, volume_type: play, metadata: {role: data}, timeout: 60}
    - name: make the volume again
      volume: *volume
      <<: *unchanged
    - name: extend the volume
      volume: {name: play, size: 2, timeout: 60}
    - name: attach the volume
      server_volume: &attached {server: play, volume: play, timeout: 60}
    - name: attach the volume again
      server_volume: *attached
      <<: *unchanged
    - name: take a snapshot of the volume
      volume_snapshot: {name: play, volume: play, force: true, timeout: 60}
    - name: back the volume up
      volume_backup: {name: play, volume: play, force: true, timeout: 60}
    - name: make a volume of the snapshot
      volume: {name: copy, size: 2, snapshot: play, timeout: 60}
    - name: boot a server from a volume
      server:
        {name: backed, image: cirros, flavor: m1.nano, network: play, auto_ip: false, boot_from_volume: true, volume_size: 1,
         terminate_volume: true, volumes: [copy], timeout: 60}
    - name: find the volumes as they should be
      volume_info: {details: true}
      register: result
      failed_when: result.volumes | map(attribute="status") | list != ["in-use"] * 3
    - name: delete the server and its root
      server: {name: backed, state: absent, timeout: 60}
    - name: detach the volume
      server_volume: {server: play, volume: play, state: absent, timeout: 60}
    - name: delete the backup
      volume_backup: &gone {name: play, state: absent, timeout: 60}
    - name: delete the snapshot
      volume_snapshot: *gone
    - name: delete the copy
      volume: {name: copy, state: absent, timeout: 60}
    - name: delete the volume
      volume: *gone
    - name: delete the volume type
      volume_type: {name: play, state: absent}
    - name: stop it
      server_action: {name: play, action: stop, timeout: 60}
    - name: start it
      server_action: {name: play, action: start, timeout: 60}
    - name: rebuild it
      server_action: {name: play, action: rebuild, image: cirros, timeout: 60}
    - name: find it as it should be
      server_info: {name: play, detailed: true}
      register: result
      failed_when: >-
        result.servers[0].status != "ACTIVE" or result.servers[0].metadata != {"role": "web", "tier": "front"}
        or not result.servers[0].addresses.play[0].addr.startswith("10.77.0.")
    - name: find both hosts
      compute_service_info: {binary: nova-compute}
      register: result
      failed_when: result.compute_services | map(attribute="host") | sort != ["one", "two"]
    - name: give the floating IP back
      floating_ip:
        {server: play, network: public, floating_ip_address: "{{ floating.floating_ips[0].floating_ip_address }}",
         state: absent, purge: true}
    - name: delete the server
      server: {name: play, state: absent, timeout: 60}
    - name: delete the server group
      server_group: &absent {name: play, state: absent}
    - name: delete the port
      openstack.cloud.port: *absent
    - name: delete the security group
      security_group: *absent
    - name: delete the router
      router: *absent
    - name: delete the network
      network: *absent
    - name: delete the subnet pool
      subnet_pool: *absent
    - name: delete the key pair
      keypair: *absent
    - name: delete the image
      image: *absent
    - name: delete the aggregate
      host_aggregate: *absent
    - name: delete the flavor
      compute_flavor: *absent
    - name: delete the user
      identity_user: {name: player, state: absent}
    - name: delete the project
      project: *absent
