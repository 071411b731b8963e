# SPDX-License-Identifier: Apache-2.0
"""Seeded damage to the database files of real servers. Run: PYTHONPATH=tools:Tests/System/Faults python3 -m damage"""
