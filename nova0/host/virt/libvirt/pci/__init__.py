"""PCI passthrough. A server gets whole IOMMU groups, and the definitions of the domains record who has which."""
