# SPDX-License-Identifier: Apache-2.0
"""Checks, generates and packages the manual. Run it with tools/manual/run."""
