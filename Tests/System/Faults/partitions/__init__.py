# SPDX-License-Identifier: Apache-2.0
"""A partitioned centre on loopback: the fleet, a scenario that splits it under load, and its checker."""
