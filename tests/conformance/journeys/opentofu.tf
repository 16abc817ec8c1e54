# A higher revision changes the network, the image, the server and the attached volume in place.
variable "revision" { default = 1 }

provider "openstack" { cloud = "devstack" }

data "openstack_networking_network_v2" "public" { name = "public" }

resource "openstack_networking_network_v2" "lab" {
  name        = "lab"
  description = "revision ${var.revision}"
}

resource "openstack_networking_subnet_v2" "lab" {
  network_id = openstack_networking_network_v2.lab.id
  cidr       = "10.40.0.0/24"
}

resource "openstack_networking_router_v2" "lab" {
  name                = "lab"
  external_network_id = data.openstack_networking_network_v2.public.id
}

resource "openstack_networking_port_v2" "gateway" {
  network_id = openstack_networking_network_v2.lab.id
  fixed_ip {
    subnet_id  = openstack_networking_subnet_v2.lab.id
    ip_address = "10.40.0.1"
  }
}

resource "openstack_networking_router_interface_v2" "lab" {
  router_id = openstack_networking_router_v2.lab.id
  port_id   = openstack_networking_port_v2.gateway.id
}

resource "openstack_networking_secgroup_v2" "ssh" { name = "ssh" }

resource "openstack_networking_secgroup_rule_v2" "ssh" {
  security_group_id = openstack_networking_secgroup_v2.ssh.id
  direction         = "ingress"
  ethertype         = "IPv4"
  protocol          = "tcp"
  port_range_min    = 22
  port_range_max    = 22
}

resource "openstack_images_image_v2" "blank" {
  name             = "blank"
  local_file_path  = "disk.raw"
  container_format = "bare"
  disk_format      = "raw"
  properties       = { revision = var.revision }
}

resource "openstack_compute_keypair_v2" "web" { name = "web" }

resource "openstack_compute_instance_v2" "web" {
  name            = "web"
  image_id        = openstack_images_image_v2.blank.id
  flavor_name     = "m1.tiny"
  key_pair        = openstack_compute_keypair_v2.web.name
  security_groups = [openstack_networking_secgroup_v2.ssh.name]
  metadata        = { revision = var.revision }
  network { uuid = openstack_networking_subnet_v2.lab.network_id }
}

resource "openstack_networking_floatingip_v2" "web" { pool = "public" }

resource "openstack_compute_floatingip_associate_v2" "web" {
  floating_ip = openstack_networking_floatingip_v2.web.address
  instance_id = openstack_compute_instance_v2.web.id
  depends_on  = [openstack_networking_router_interface_v2.lab]
}

resource "openstack_blockstorage_volume_v3" "data" {
  size                 = var.revision
  enable_online_resize = true
}

resource "openstack_compute_volume_attach_v2" "data" {
  instance_id = openstack_compute_instance_v2.web.id
  volume_id   = openstack_blockstorage_volume_v3.data.id
}

resource "openstack_dns_zone_v2" "lab" {
  name  = "HomeLab.example.org."
  email = "Admin@example.org"
}

resource "openstack_dns_recordset_v2" "web" {
  zone_id = openstack_dns_zone_v2.lab.id
  name    = "WWW.HomeLab.example.org."
  type    = "CNAME"
  records = ["Web.example.org."]
}

provider "openstack" {
  alias = "admin"
  cloud = "devstack-admin"
}

resource "openstack_networking_network_v2" "segment" {
  provider = openstack.admin
  segments {
    network_type    = "vxlan"
    segmentation_id = 4711
  }
}

resource "openstack_networking_floatingip_v2" "chosen" {
  pool    = "public"
  address = "172.24.4.240"
}

resource "openstack_networking_port_v2" "free" {
  network_id   = openstack_networking_subnet_v2.lab.network_id
  device_owner = "compute:nova"
  depends_on   = [openstack_networking_port_v2.gateway]
  allowed_address_pairs {
    ip_address  = "2001:DB8:0::A"
    mac_address = "FA:16:3E:00:00:0A"
  }
}

resource "openstack_images_image_v2" "installer" {
  name             = "installer"
  local_file_path  = "installer.iso"
  container_format = "bare"
  disk_format      = "iso"
}

resource "openstack_compute_instance_v2" "installed" {
  name        = "installed"
  flavor_name = "m1.tiny"
  network { uuid = openstack_networking_subnet_v2.lab.network_id }
  block_device {
    source_type           = "blank"
    destination_type      = "volume"
    volume_size           = 1
    boot_index            = 0
    delete_on_termination = true
  }
  block_device {
    source_type           = "image"
    uuid                  = openstack_images_image_v2.installer.id
    destination_type      = "volume"
    device_type           = "cdrom"
    volume_size           = 1
    boot_index            = 1
    delete_on_termination = true
  }
}

resource "openstack_compute_flavor_v2" "scratch" {
  provider  = openstack.admin
  name      = "scratch"
  vcpus     = 1
  ram       = 64
  disk      = 1
  ephemeral = 1
  is_public = true
}

resource "openstack_compute_instance_v2" "scsi" {
  name      = "scsi"
  flavor_id = openstack_compute_flavor_v2.scratch.id
  network { uuid = openstack_networking_subnet_v2.lab.network_id }
  block_device {
    source_type           = "image"
    uuid                  = openstack_images_image_v2.blank.id
    destination_type      = "volume"
    disk_bus              = "scsi"
    guest_format          = "ext4"
    volume_size           = 1
    boot_index            = 0
    delete_on_termination = true
  }
  block_device {
    source_type      = "blank"
    destination_type = "local"
    guest_format     = "xfs"
    volume_size      = 1
    boot_index       = -1
  }
}
