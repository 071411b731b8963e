# SPDX-License-Identifier: Apache-2.0
"""The project's rules for Swift code that neither the compiler nor swift format holds. tools/lint/run checks them."""
