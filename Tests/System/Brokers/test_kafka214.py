# SPDX-License-Identifier: Apache-2.0
"""The Kafka tests with conda-forge's librdkafka 2.14, loaded as the manual describes."""

from harness.brokers import CONDA_PREFIX

from . import test_kafka, versions

SENSITIVE = [
    "test_check_tests_access_to_the_topic_and_the_group",
    "test_missed_erasure_spares_a_later_value",
    "test_offset_out_of_range_is_a_gap",
    "test_refused_record_batch_costs_only_its_culprit",
]


@versions.second_version(SENSITIVE)
class CurrentLibraryTests(test_kafka.KafkaTests):
    library = CONDA_PREFIX / "lib/librdkafka.so.1"
