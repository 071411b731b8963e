# SPDX-License-Identifier: Apache-2.0
"""Injects one fault per row into a real mesh, and compares what arrives with what the servers report."""
