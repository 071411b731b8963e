# SPDX-License-Identifier: Apache-2.0
"""An emulated WAN link between network namespaces, with a NAT and name servers that fail."""
