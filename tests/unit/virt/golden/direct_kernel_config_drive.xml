<domain xmlns:nova0="https://nova0.dev/xmlns/guest/1" type="qemu">
  <name>instance-0000002a</name>
  <uuid>6f1d2a3b-0c4d-4e5f-8a9b-0c1d2e3f4a5b</uuid>
  <metadata>
    <nova0:guest cluster="c1a5e2f0" uuid="6f1d2a3b-0c4d-4e5f-8a9b-0c1d2e3f4a5b" generation="3" name="web &amp; &lt;db&gt;" project="p" directory="/var/lib/nova0/instances/6f1d2a3b-0c4d-4e5f-8a9b-0c1d2e3f4a5b" />
  </metadata>
  <memory unit="MiB">512</memory>
  <vcpu>2</vcpu>
  <sysinfo type="smbios">
    <system>
      <entry name="manufacturer">OpenStack Foundation</entry>
      <entry name="product">OpenStack Nova</entry>
      <entry name="serial">6f1d2a3b-0c4d-4e5f-8a9b-0c1d2e3f4a5b</entry>
      <entry name="uuid">6f1d2a3b-0c4d-4e5f-8a9b-0c1d2e3f4a5b</entry>
      <entry name="family">Virtual Machine</entry>
    </system>
  </sysinfo>
  <os>
    <type arch="x86_64" machine="q35">hvm</type>
    <kernel>/var/lib/nova0/images/_base/kernel</kernel>
    <initrd>/var/lib/nova0/images/_base/ramdisk</initrd>
    <cmdline>no_timer_check console=ttyS0 quiet</cmdline>
    <smbios mode="sysinfo" />
  </os>
  <features>
    <acpi />
    <apic />
  </features>
  <clock offset="utc" />
  <on_poweroff>destroy</on_poweroff>
  <on_reboot>restart</on_reboot>
  <on_crash>destroy</on_crash>
  <devices>
    <emulator>/usr/bin/qemu-system-x86_64</emulator>
    <disk type="file" device="disk">
      <driver name="qemu" type="qcow2" discard="unmap" />
      <source file="/var/lib/nova0/instances/6f1d2a3b-0c4d-4e5f-8a9b-0c1d2e3f4a5b/disk.qcow2" />
      <target dev="vda" bus="virtio" />
    </disk>
    <disk type="file" device="disk">
      <driver name="qemu" type="raw" />
      <source file="/var/lib/nova0/instances/6f1d2a3b-0c4d-4e5f-8a9b-0c1d2e3f4a5b/disk.config" />
      <target dev="vdb" bus="virtio" />
      <readonly />
    </disk>
    <controller type="usb" model="none" />
    <interface type="ethernet">
      <mac address="fa:16:3e:00:00:05" />
      <target dev="n0t0a1b2c3d4e5" managed="no" />
      <model type="virtio" />
      <mtu size="1400" />
    </interface>
    <controller type="pci" model="pcie-root" />
    <controller type="pci" model="pcie-root-port" />
    <controller type="pci" model="pcie-root-port" />
    <controller type="pci" model="pcie-root-port" />
    <controller type="pci" model="pcie-root-port" />
    <controller type="pci" model="pcie-root-port" />
    <controller type="pci" model="pcie-root-port" />
    <controller type="pci" model="pcie-root-port" />
    <controller type="pci" model="pcie-root-port" />
    <controller type="pci" model="pcie-root-port" />
    <controller type="pci" model="pcie-root-port" />
    <serial type="pty">
      <log file="/var/lib/nova0/instances/6f1d2a3b-0c4d-4e5f-8a9b-0c1d2e3f4a5b/console.log" append="on" />
      <target port="0" />
    </serial>
    <input type="tablet" bus="virtio" />
    <graphics type="vnc" sharePolicy="ignore">
      <listen type="socket" socket="/var/lib/nova0/instances/6f1d2a3b-0c4d-4e5f-8a9b-0c1d2e3f4a5b/vnc" />
    </graphics>
    <video>
      <model type="vga" />
    </video>
    <memballoon model="virtio" />
    <rng model="virtio">
      <backend model="random">/dev/urandom</backend>
    </rng>
    <panic model="isa" />
  </devices>
</domain>
