# SPDX-License-Identifier: Apache-2.0
"""The RabbitMQ tests against conda-forge's RabbitMQ 4."""

from harness.brokers import CONDA_PREFIX

from . import test_rabbitmq, versions

SENSITIVE = [
    "test_check_tests_each_permission_and_changes_nothing",
    "test_event_above_the_brokers_size_limit_is_a_dead_letter",
    "test_full_target_slows_the_sink_down",
    "test_publisher_can_declare_a_sources_queue_as_a_plain_quorum_queue",
    "test_read_only_token_leaves_the_messages_with_the_broker",
    "test_recreated_destination_receives_all_later_entries",
    "test_second_bridge_of_the_same_name_is_a_standby",
    "test_source_follows_its_recreated_queue",
]


@versions.second_version(SENSITIVE)
class RabbitMQ4Tests(test_rabbitmq.RabbitMQTests):
    prefix = CONDA_PREFIX
