// SPDX-License-Identifier: Apache-2.0
// Completes a verified handshake with 127.0.0.1 through Mbed TLS. Usage: mbed_client CA_FILE HOST PORT

#include <mbedtls/error.h>
#include <mbedtls/net_sockets.h>
#include <mbedtls/ssl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>

static void check(int code) {
    if (code == 0) return;
    char reason[200];
    mbedtls_strerror(code, reason, sizeof reason);
    fprintf(stderr, "%s\n", reason);
    exit(1);
}

static int fill(void *context, unsigned char *bytes, size_t count) {
    return getrandom(bytes, count, 0) == (ssize_t)count ? 0 : -1;
}

int main(int count, char **words) {
    if (count != 4) return 2;
    mbedtls_x509_crt authority;
    mbedtls_x509_crt_init(&authority);
    check(mbedtls_x509_crt_parse_file(&authority, words[1]));

    mbedtls_ssl_config config;
    mbedtls_ssl_config_init(&config);
    check(mbedtls_ssl_config_defaults(
        &config, MBEDTLS_SSL_IS_CLIENT, MBEDTLS_SSL_TRANSPORT_STREAM, MBEDTLS_SSL_PRESET_DEFAULT));
    mbedtls_ssl_conf_authmode(&config, MBEDTLS_SSL_VERIFY_REQUIRED);
    mbedtls_ssl_conf_ca_chain(&config, &authority, NULL);
    mbedtls_ssl_conf_rng(&config, fill, NULL);

    mbedtls_net_context socket;
    mbedtls_net_init(&socket);
    check(mbedtls_net_connect(&socket, "127.0.0.1", words[3], MBEDTLS_NET_PROTO_TCP));

    mbedtls_ssl_context session;
    mbedtls_ssl_init(&session);
    check(mbedtls_ssl_setup(&session, &config));
    check(mbedtls_ssl_set_hostname(&session, words[2]));
    mbedtls_ssl_set_bio(&session, &socket, mbedtls_net_send, mbedtls_net_recv, NULL);
    check(mbedtls_ssl_handshake(&session));
    return 0;
}
