# SPDX-License-Identifier: Apache-2.0
"""Benchmarks of a centre and one site across an emulated WAN link. Run them with `tools/bench wan`."""
