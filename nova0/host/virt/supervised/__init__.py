"""The common part of drivers that run each guest as a process of their own, without a hypervisor daemon."""
