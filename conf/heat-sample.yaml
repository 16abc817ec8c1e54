heat_template_version: 2021-04-16
description: Two servers behind a load balancer, with a volume and a DNS record. See docs/how-to/heat.md.

parameters:
  image: {type: string, default: tiny}
  flavor: {type: string, default: m1.tiny}
  key_name: {type: string, description: A key pair from `openstack keypair list`.}
  external_network: {type: string, default: public}
  domain: {type: string, default: shop.example.}
  volume_size: {type: number, default: 1}
  second_weight: {type: number, default: 1, description: With 0 the second server gets no new requests.}

resources:
  network:
    type: OS::Neutron::Net
  subnet:
    type: OS::Neutron::Subnet
    properties: {network: {get_resource: network}, cidr: 192.168.50.0/24}
  router:
    type: OS::Neutron::Router
    properties: {external_gateway_info: {network: {get_param: external_network}}}
  interface:
    type: OS::Neutron::RouterInterface
    properties: {router: {get_resource: router}, subnet: {get_resource: subnet}}
  firewall:
    type: OS::Neutron::SecurityGroup
    properties:
      rules:
        - {protocol: tcp, port_range_min: 22, port_range_max: 22}
        - {protocol: tcp, port_range_min: 80, port_range_max: 80}

  first:
    type: OS::Nova::Server
    properties: &server
      name: first
      image: {get_param: image}
      flavor: {get_param: flavor}
      key_name: {get_param: key_name}
      networks: [{subnet: {get_resource: subnet}}]
      security_groups: [{get_resource: firewall}]
  second:
    type: OS::Nova::Server
    properties: {<<: *server, name: second}
  volume:
    type: OS::Cinder::Volume
    properties: {size: {get_param: volume_size}}
  attachment:
    type: OS::Cinder::VolumeAttachment
    properties: {volume_id: {get_resource: volume}, instance_uuid: {get_resource: first}}

  balancer:
    type: OS::Octavia::LoadBalancer
    properties: {vip_subnet: {get_resource: subnet}}
  listener:
    type: OS::Octavia::Listener
    properties: {loadbalancer: {get_resource: balancer}, protocol: HTTP, protocol_port: 80}
  pool:
    type: OS::Octavia::Pool
    properties: {listener: {get_resource: listener}, protocol: HTTP, lb_algorithm: ROUND_ROBIN}
  first_member:
    type: OS::Octavia::PoolMember
    properties: {pool: {get_resource: pool}, address: {get_attr: [first, first_address]}, protocol_port: 80}
  second_member:
    type: OS::Octavia::PoolMember
    properties:
      pool: {get_resource: pool}
      address: {get_attr: [second, first_address]}
      protocol_port: 80
      weight: {get_param: second_weight}
  address:
    type: OS::Neutron::FloatingIP
    depends_on: interface
    properties: {floating_network: {get_param: external_network}, port_id: {get_attr: [balancer, vip_port_id]}}

  zone:
    type: OS::Designate::Zone
    properties: {name: {get_param: domain}, email: admin@example.org}
  record:
    type: OS::Designate::RecordSet
    properties:
      zone: {get_resource: zone}
      name: {list_join: [".", [www, {get_param: domain}]]}
      type: A
      records: [{get_attr: [address, floating_ip_address]}]

outputs:
  address: {value: {get_attr: [address, floating_ip_address]}}
