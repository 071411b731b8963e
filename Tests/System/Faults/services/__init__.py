# SPDX-License-Identifier: Apache-2.0
"""The cinema's pricing service runs beside every server under faults: `cluster/chaos --services`."""
