# SPDX-License-Identifier: Apache-2.0
"""Two tills contend for numbered seats under faults: `cluster/chaos --seats`."""
