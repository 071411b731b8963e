# SPDX-License-Identifier: Apache-2.0
"""Concurrent HTTP clients against real servers under faults. Run: cluster/chaos"""
