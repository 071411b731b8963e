# SPDX-License-Identifier: Apache-2.0
"""Benchmarks of content, and of the line that bulk transfers share. Run them with `tools/bench content`."""
