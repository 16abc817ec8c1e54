- hosts: localhost
  gather_facts: false
  tasks:
    - amazon.aws.ec2_ami_info:
        filters: {name: tiny}
      register: found
    - amazon.aws.ec2_vpc_net: {name: lab, cidr_block: 10.30.0.0/16}
      register: network
    - amazon.aws.ec2_vpc_subnet: {vpc_id: "{{ network.vpc.id }}", cidr: 10.30.1.0/24}
      register: public
    - amazon.aws.ec2_vpc_igw: {vpc_id: "{{ network.vpc.id }}"}
    - amazon.aws.ec2_security_group:
        name: web
        description: web servers
        vpc_id: "{{ network.vpc.id }}"
        rules: [{proto: tcp, ports: [22, 80], cidr_ip: 0.0.0.0/0}]
      register: group
    - amazon.aws.ec2_instance: &web
        name: web
        state: running
        image_id: "{{ found.images[0].image_id }}"
        instance_type: t3.nano
        vpc_subnet_id: "{{ public.subnet.id }}"
        security_group: "{{ group.group_id }}"
      register: web
    - amazon.aws.ec2_instance: *web
      register: again
      failed_when: again.changed
    - amazon.aws.ec2_vol: {instance: "{{ web.instance_ids[0] }}", volume_size: 1, device_name: /dev/sdf}
    - amazon.aws.ec2_eip: {device_id: "{{ web.instance_ids[0] }}", in_vpc: true}
    - amazon.aws.s3_bucket: {name: from-ansible}
    - amazon.aws.s3_object: {mode: put, bucket: from-ansible, object: page, content: hello}
