// SPDX-License-Identifier: Apache-2.0
// A closed-loop load generator for HTTP/1.1 and NATS JetStream on loopback.
//
// Each connection has one request in flight. The first wrong or missing response ends the run with
// status 1. Requests in flight at the deadline are awaited, so the server did no uncounted work.
// `Load` in __init__.py documents the arguments.

#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <math.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

enum {
    BUFFER_BYTES = 1 << 17,
    TEMPLATE_BYTES = 1 << 13,
    CONNECTION_LIMIT = 1024,
    SAMPLE_LIMIT = 1 << 20,
    TIMEOUT_SECONDS = 30,
    // A number is as wide as its placeholder, so the lengths within a template stay valid.
    PLACEHOLDER_BYTES = 10,
    // A prime stride visits every key once per cycle, out of storage order.
    KEY_STRIDE = 15485863,
};

typedef struct {
    int socket;
    long id;
    long sequence;
    double sent_at;
    long unread; // The rest of a body that does not fit the buffer.
    long filled;
    char buffer[BUFFER_BYTES + 1];
} Connection;

static struct {
    bool nats;
    const char *request, *expect;
    long port, connections, requests, first, keys, length;
    double seconds, interval;
} options;

static long sent, completed;
static double latencies[SAMPLE_LIMIT];

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static bool has_prefix(const char *text, const char *prefix) {
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

static inline void write_digits(char *at, unsigned long value, unsigned base) {
    for (int digit = PLACEHOLDER_BYTES; digit--; value /= base)
        at[digit] = "0123456789abcdef"[value % base];
}

// The result is valid until the next call.
static const char *expand(const char *template, const Connection *connection) {
    static char text[TEMPLATE_BYTES];
    long key = connection->sequence * KEY_STRIDE % options.keys;
    strcpy(text, template);
    for (char *at = text; (at = strchr(at, '{')); at++) {
        if (has_prefix(at, "{hexnoise}")) write_digits(at, random() << 31 | random(), 16);
        else if (has_prefix(at, "{sequence}")) write_digits(at, connection->sequence, 10);
        else if (has_prefix(at, "{keyindex}")) write_digits(at, key, 10);
        else if (has_prefix(at, "{clientid}")) write_digits(at, connection->id, 10);
    }
    return text;
}

static void send_text(const Connection *connection, const char *template) {
    const char *text = expand(template, connection);
    ssize_t length = strlen(text);
    if (send(connection->socket, text, length, MSG_NOSIGNAL) != length) err(1, "send");
}

static void send_request(Connection *connection) {
    connection->sequence = options.first + sent++;
    connection->sent_at = now();
    send_text(connection, options.request);
}

static void require(bool condition, const Connection *connection, const char *fault) {
    if (!condition)
        errx(1, "request %ld: %s\n%.1000s", connection->sequence, fault, connection->buffer);
}

static bool contains(const char *body, long length, const char *text) {
    return memmem(body, length, text, strlen(text)) != NULL;
}

static void check_body(const Connection *connection, const char *body, long length) {
    const char *expected = expand(options.expect, connection);
    require(contains(body, length, expected), connection, "the body lacks the expected text");
}

// Each parser consumes what it can, and returns whether the response is complete.
static bool parse_http(Connection *connection) {
    const char *head = connection->buffer;
    if (connection->unread == 0) {
        const char *body = strstr(head, "\r\n\r\n");
        if (!body) return false;
        body += 4;
        const char *name = "\r\ncontent-length:", *field = strcasestr(head, name);
        require(field && field < body, connection, "no Content-Length");
        long length = atol(field + strlen(name)), total = body - head + length;
        if (connection->filled < total && connection->filled < BUFFER_BYTES) return false;
        // 202 is a write that did not reach its acknowledgement level.
        require(has_prefix(head, "HTTP/1.1 200") || has_prefix(head, "HTTP/1.1 201"), connection,
                "the status is neither 200 nor 201");
        require(options.length == 0 || length == options.length, connection, "wrong length");
        check_body(connection, body, head + connection->filled - body);
        connection->unread = total;
    }
    connection->unread -= connection->filled;
    connection->filled = 0;
    require(connection->unread >= 0, connection, "bytes after the response");
    return connection->unread == 0;
}

static bool parse_nats(Connection *connection) {
    bool acknowledged = false;
    char *line = connection->buffer;
    for (char *end; (end = strstr(line, "\r\n"));) {
        long size = end + 2 - line;
        if (has_prefix(line, "MSG ")) {
            const char *body = end + 2;
            long length = atol(memrchr(line, ' ', size));
            require(length > 0 && length < BUFFER_BYTES, connection, "wrong length");
            size += length + 2;
            if (connection->filled < size) break;
            require(!contains(body, length, "\"error\""), connection, "refused");
            require(!contains(body, length, "\"duplicate\""), connection, "not stored again");
            require(!acknowledged, connection, "a second acknowledgement");
            check_body(connection, body, length);
            acknowledged = true;
        } else if (has_prefix(line, "PING")) {
            send_text(connection, "PONG\r\n");
        } else {
            require(has_prefix(line, "INFO "), connection, "unexpected message");
        }
        connection->filled -= size;
        memmove(line, line + size, connection->filled + 1);
    }
    return acknowledged;
}

static bool receive(Connection *connection) {
    long room = BUFFER_BYTES - connection->filled;
    require(room > 0, connection, "the response's head is too long");
    ssize_t count = recv(connection->socket, connection->buffer + connection->filled, room, 0);
    if (count < 0) err(1, "recv");
    require(count > 0, connection, "the server closed the connection");
    connection->filled += count;
    connection->buffer[connection->filled] = 0;
    return options.nats ? parse_nats(connection) : parse_http(connection);
}

static void open_connection(Connection *connection, int poller) {
    struct sockaddr_in address = {.sin_family = AF_INET,
                                  .sin_port = htons(options.port),
                                  .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = connection};
    int fd = connection->socket = socket(AF_INET, SOCK_STREAM, 0);
    if (fd < 0 || connect(fd, (struct sockaddr *)&address, sizeof address) ||
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)) ||
        epoll_ctl(poller, EPOLL_CTL_ADD, fd, &event))
        err(1, "cannot connect to port %ld", options.port);
    if (options.nats)
        send_text(connection, "CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true}"
                              "\r\nSUB reply.{clientid} 1\r\n");
}

// Reservoir sampling keeps the percentiles of a long run unbiased.
static void record_latency(double seconds) {
    long slot = completed < SAMPLE_LIMIT ? completed : random() % (completed + 1);
    if (slot < SAMPLE_LIMIT) latencies[slot] = seconds;
    completed++;
}

static void sleep_until(double deadline) {
    struct timespec time = {deadline, (deadline - (long)deadline) * 1e9};
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &time, NULL) == EINTR) {}
}

static _Atomic double stopped_at = INFINITY;

static void stop(int signal) {
    (void)signal;
    stopped_at = now();
}

static bool has_more(double start) {
    double due = options.interval > 0 ? start + sent * options.interval : now();
    if (due > stopped_at) return false;
    return options.requests ? sent < options.requests : due - start < options.seconds;
}

// Returns the elapsed seconds.
static double run(void) {
    int poller = epoll_create1(0);
    Connection *connections = calloc(options.connections, sizeof *connections);
    if (poller < 0 || !connections) err(1, "cannot start");
    for (long index = 0; index < options.connections; index++) {
        connections[index].id = options.first + index;
        open_connection(&connections[index], poller);
    }
    double start = now();
    while (sent < options.connections && has_more(start)) send_request(&connections[sent]);
    while (completed < sent) {
        struct epoll_event events[CONNECTION_LIMIT];
        int count = epoll_wait(poller, events, CONNECTION_LIMIT, TIMEOUT_SECONDS * 1000);
        if (count == 0) errx(1, "no response for %d s", TIMEOUT_SECONDS);
        if (count < 0 && errno != EINTR) err(1, "epoll_wait");
        for (int index = 0; index < count; index++) {
            Connection *connection = events[index].data.ptr;
            if (!receive(connection)) continue;
            record_latency(now() - connection->sent_at);
            double due = start + sent * options.interval;
            bool is_overdue = options.interval > 0 && due < now();
            if (options.interval > 0) sleep_until(due);
            if (has_more(start)) send_request(connection);
            else close(connection->socket);
            // A stall would otherwise count as one slow request (coordinated omission).
            if (is_overdue) connection->sent_at = due;
        }
    }
    free(connections);
    return now() - start;
}

static const char *text_option(char **arguments, const char *name) {
    for (; *arguments; arguments++) {
        if (!has_prefix(*arguments, name) || (*arguments)[strlen(name)] != '=') continue;
        if (strlen(*arguments) >= TEMPLATE_BYTES) errx(64, "%s is too long", name);
        return *arguments + strlen(name) + 1;
    }
    errx(64, "the argument %s=VALUE is missing", name);
}

static double number_option(char **arguments, const char *name, double least, double most) {
    const char *text = text_option(arguments, name);
    char *end;
    double value = strtod(text, &end);
    if (end == text || *end || !(value >= least && value <= most))
        errx(64, "%s must be a number from %.0f to %.0f", name, least, most);
    return value;
}

static void read_options(char **arguments) {
    options.nats = strcmp(text_option(arguments, "protocol"), "nats") == 0;
    options.request = text_option(arguments, "request");
    options.expect = text_option(arguments, "expect");
    options.port = number_option(arguments, "port", 1, 65535);
    options.connections = number_option(arguments, "connections", 1, CONNECTION_LIMIT);
    options.requests = number_option(arguments, "requests", 0, 1e9);
    options.first = number_option(arguments, "first", 0, 9e9);
    options.keys = number_option(arguments, "keys", 1, KEY_STRIDE - 1);
    options.length = number_option(arguments, "length", 0, 1e12);
    options.seconds = number_option(arguments, "seconds", 0, 86400);
    options.interval = number_option(arguments, "interval", 0, 60);
    if (options.interval > 0 && options.connections > 1) errx(64, "interval needs one connection");
}

static int compare(const void *left, const void *right) {
    double a = *(const double *)left, b = *(const double *)right;
    return (a > b) - (a < b);
}

int main(int count, char **arguments) {
    (void)count;
    read_options(arguments);
    signal(SIGTERM, stop);
    srandom(options.first);
    double seconds = run();
    if (completed == 0) errx(64, "seconds or requests must be positive");
    long samples = completed < SAMPLE_LIMIT ? completed : SAMPLE_LIMIT;
    qsort(latencies, samples, sizeof *latencies, compare);
    printf("{\"operations\":%ld,\"seconds\":%.6f,\"p50_us\":%.1f,\"p99_us\":%.1f}\n", completed,
           seconds, 1e6 * latencies[samples / 2], 1e6 * latencies[samples * 99 / 100]);
}
