# A higher revision adds a member, and changes every part of the load balancer in place.
variable "revision" { default = 1 }

# Without this setting, this version of the provider calls Neutron's former load balancer extension.
provider "openstack" {
  cloud       = "devstack"
  use_octavia = true
}

data "openstack_networking_network_v2" "private" { name = "private" }
data "openstack_networking_subnet_v2" "private" { network_id = data.openstack_networking_network_v2.private.id }

# This version of the provider reads every payload back as text, so it would replace a PKCS#12 secret in each plan.
resource "openstack_keymanager_secret_v1" "web" {
  for_each             = { certificate = "web.crt", private_key = "web.key" }
  name                 = each.key
  payload              = file(each.value)
  payload_content_type = "text/plain"
}

resource "openstack_keymanager_container_v1" "web" {
  type = "certificate"
  dynamic "secret_refs" {
    for_each = ["certificate", "private_key"]
    content {
      name       = secret_refs.value
      secret_ref = openstack_keymanager_secret_v1.web[secret_refs.value].secret_ref
    }
  }
}

resource "openstack_lb_loadbalancer_v2" "web" {
  name          = "web"
  description   = "revision ${var.revision}"
  vip_subnet_id = data.openstack_networking_subnet_v2.private.id
}

resource "openstack_networking_floatingip_v2" "web" {
  pool    = "public"
  port_id = openstack_lb_loadbalancer_v2.web.vip_port_id
}

resource "openstack_lb_listener_v2" "web" {
  loadbalancer_id           = openstack_lb_loadbalancer_v2.web.id
  protocol                  = "TERMINATED_HTTPS"
  protocol_port             = 443
  default_tls_container_ref = openstack_keymanager_container_v1.web.container_ref
  timeout_client_data       = 10000 * var.revision
  allowed_cidrs             = ["192.168.${var.revision}.0/24"]
  insert_headers            = { X-Forwarded-For = "true" }
}

resource "openstack_lb_pool_v2" "web" {
  listener_id = openstack_lb_listener_v2.web.id
  protocol    = "HTTP"
  lb_method   = tonumber(var.revision) == 1 ? "ROUND_ROBIN" : "LEAST_CONNECTIONS"
  persistence {
    type        = "APP_COOKIE"
    cookie_name = "session"
  }
}

resource "openstack_lb_member_v2" "web" {
  count         = 1 + var.revision
  pool_id       = openstack_lb_pool_v2.web.id
  subnet_id     = data.openstack_networking_subnet_v2.private.id
  address       = cidrhost(data.openstack_networking_subnet_v2.private.cidr, 200 + count.index)
  protocol_port = 8080
  weight        = var.revision
}

resource "openstack_lb_monitor_v2" "web" {
  pool_id     = openstack_lb_pool_v2.web.id
  type        = "HTTP"
  url_path    = "/health/${var.revision}"
  delay       = 5
  timeout     = 3
  max_retries = 2
}

resource "openstack_lb_l7policy_v2" "web" {
  listener_id  = openstack_lb_listener_v2.web.id
  action       = "REDIRECT_TO_URL"
  redirect_url = "https://web.example.org/${var.revision}"
}

resource "openstack_lb_l7rule_v2" "web" {
  l7policy_id  = openstack_lb_l7policy_v2.web.id
  type         = "PATH"
  compare_type = "STARTS_WITH"
  value        = "/old/${var.revision}"
}
