# SPDX-License-Identifier: Apache-2.0
"""The cost of one operation, beside a peer or a smaller server. Run it with `tools/bench speed`."""
