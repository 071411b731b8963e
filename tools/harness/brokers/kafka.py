# SPDX-License-Identifier: Apache-2.0
"""A stand-in for Kafka, which neither Debian nor conda-forge packages."""

import ctypes
from collections.abc import Sequence


class KafkaMock:
    """librdkafka's mock cluster, in this process. It has no TLS, and `stop` only takes its broker offline."""

    def __init__(self) -> None:
        self._library = library = ctypes.CDLL("librdkafka.so.1")
        for name in ("conf_new", "new", "mock_cluster_new"):
            getattr(library, f"rd_kafka_{name}").restype = ctypes.c_void_p
        library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
        config, error = ctypes.c_void_p(library.rd_kafka_conf_new()), ctypes.create_string_buffer(512)
        library.rd_kafka_conf_set(config, b"log_level", b"0", error, len(error))
        client = ctypes.c_void_p(library.rd_kafka_new(0, config, error, len(error)))
        self._cluster = ctypes.c_void_p(library.rd_kafka_mock_cluster_new(client, 1))
        self.address: str = library.rd_kafka_mock_cluster_bootstraps(self._cluster).decode()

    def create_topic(self, name: str, partitions: int) -> None:
        self._library.rd_kafka_mock_topic_create(self._cluster, name.encode(), partitions, 1)

    def set_topic_error(self, name: str, code: int) -> None:
        """Report this error for the topic in metadata responses, or none if it is 0."""
        self._library.rd_kafka_mock_topic_set_error(self._cluster, name.encode(), code)

    def fail_requests(self, api_key: int, codes: Sequence[int]) -> None:
        """Respond to the next requests of one kind with these errors, instead of any that are left."""
        self._library.rd_kafka_mock_clear_request_errors(self._cluster, api_key)
        errors = (ctypes.c_int * len(codes))(*codes)
        count = ctypes.c_size_t(len(codes))
        self._library.rd_kafka_mock_push_request_errors_array(self._cluster, api_key, count, errors)

    def delay_response(self, api_key: int, seconds: int) -> None:
        """Delay the response to the next request of one kind."""
        push = self._library.rd_kafka_mock_broker_push_request_error_rtts
        push(self._cluster, 1, api_key, ctypes.c_size_t(1), 0, seconds * 1000)

    def start(self) -> None:
        self._library.rd_kafka_mock_broker_set_up(self._cluster, 1)

    def stop(self) -> None:
        self._library.rd_kafka_mock_broker_set_down(self._cluster, 1)
