// SPDX-License-Identifier: Apache-2.0
#include <librdkafka/rdkafka.h>

// Swift cannot call variadic functions. `tag` returns in the delivery report's `_private`.
static inline rd_kafka_resp_err_t rd_kafka_produce_tagged(
    rd_kafka_t *client, const char *topic, int32_t partition, const char *key, size_t key_length,
    const void *value, size_t value_length, const char *header, const char *header_value,
    intptr_t tag) {
    return rd_kafka_producev(
        client, RD_KAFKA_V_TOPIC(topic), RD_KAFKA_V_PARTITION(partition),
        RD_KAFKA_V_KEY(key, key_length),
        RD_KAFKA_V_VALUE((void *)value, value_length),
        RD_KAFKA_V_HEADER(header, header_value, -1),
        RD_KAFKA_V_MSGFLAGS(RD_KAFKA_MSG_F_COPY), RD_KAFKA_V_OPAQUE((void *)tag), RD_KAFKA_V_END);
}
