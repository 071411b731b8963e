# SPDX-License-Identifier: Apache-2.0
"""Compare today's programs with the interfaces and data of each release."""
