site_name: nova0
site_dir: build/site
strict: true
theme:
  name: readthedocs
  highlightjs: false  # It would load from a CDN.
hooks:
  - scripts/docs.d/changelog.py
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
not_in_nav: |
  /explanation/decisions/0*
nav:
  - index.md
  - Tutorials:
      - tutorial/first-cloud.md
      - tutorial/home-lab.md
      - tutorial/second-host.md
      - tutorial/three-machines.md
      - tutorial/first-test.md
      - tutorial/first-class.md
      - tutorial/custom-agent.md
  - Install and upgrade:
      - how-to/install.md
      - how-to/firewalls.md
      - how-to/remote-access.md
      - how-to/trusted-certificate.md
      - how-to/api-server.md
      - how-to/upgrade.md
      - CHANGELOG.md
      - how-to/remove-host.md
  - Run servers:
      - how-to/servers.md
      - how-to/images.md
      - how-to/consoles.md
      - how-to/instant-servers.md
      - how-to/shares.md
      - how-to/pci-passthrough.md
      - how-to/heat.md
      - how-to/kubernetes.md
  - Run containers:
      - how-to/containers.md
      - how-to/oci.md
      - how-to/oci-updates.md
      - how-to/oci-registries.md
      - how-to/docker-in-a-container.md
  - Move to nova0:
      - how-to/from-other-hypervisors.md
      - how-to/from-openstack.md
      - how-to/from-incus.md
  - Connect servers:
      - how-to/lan.md
      - how-to/expose.md
      - how-to/networks.md
      - how-to/external-networks.md
      - how-to/vpn.md
      - how-to/load-balancers.md
      - how-to/dns.md
      - how-to/dns-servers.md
  - Store data:
      - how-to/volumes.md
      - how-to/volume-pools.md
      - how-to/iscsi.md
      - how-to/image-stores.md
      - how-to/secrets.md
  - Back up and restore:
      - how-to/snapshots.md
      - how-to/backup.md
      - how-to/backup-destinations.md
      - how-to/restore-files.md
      - how-to/restore.md
      - how-to/evacuate.md
  - Monitor and troubleshoot:
      - how-to/alerts.md
      - how-to/activity.md
      - how-to/usage-history.md
      - how-to/troubleshooting.md
  - Add hosts and redundancy:
      - how-to/join.md
      - how-to/migrate.md
      - how-to/standby.md
      - how-to/postgresql.md
      - how-to/failover.md
      - how-to/replicated-storage.md
      - how-to/postgresql-failover.md
      - how-to/cells.md
  - Manage users:
      - how-to/teaching.md
      - how-to/quotas.md
      - how-to/roles.md
      - how-to/single-sign-on.md
      - how-to/ldap.md
      - how-to/group-roles.md
  - Secure the cloud:
      - how-to/authentication.md
      - how-to/encrypt-tunnels.md
      - how-to/keys.md
  - Develop against nova0:
      - how-to/testing.md
      - how-to/aws.md
      - how-to/write-a-driver.md
  - Use other drivers:
      - how-to/user-mode-linux.md
      - how-to/xen.md
      - how-to/vmware.md
      - how-to/bare-metal.md
  - Reference:
      - reference/commands.md
      - reference/options.md
      - reference/ports-and-files.md
      - reference/input-files.md
      - reference/web-ui.md
      - reference/backups.md
      - reference/repository-format.md
      - reference/alerts.md
      - reference/glossary.md
      - reference/drivers.md
      - reference/guest-hardware.md
      - reference/server-actions.md
      - reference/operations.md
      - reference/api-differences.md
      - reference/load-balancers.md
      - reference/api-extensions.md
      - reference/aws.md
      - reference/ec2-instances.md
      - reference/vpc.md
      - reference/s3.md
      - reference/iam.md
      - reference/agent-api.md
      - reference/surfaces.md
      - reference/limitations.md
      - reference/compatibility.md
      - reference/performance.md
      - reference/dependencies.md
  - Explanation:
      - explanation/architecture.md
      - explanation/networking.md
      - explanation/storage.md
      - explanation/scaling.md
      - explanation/security.md
      - explanation/decisions/index.md
