// SPDX-License-Identifier: Apache-2.0
#include <curl/curl.h>

// Swift cannot call variadic functions.

static inline CURLcode curl_set_number(CURL *easy, CURLoption option, long value) {
    return curl_easy_setopt(easy, option, value);
}

static inline CURLcode curl_set_pointer(CURL *easy, CURLoption option, const void *value) {
    return curl_easy_setopt(easy, option, value);
}

static inline CURLcode curl_set_writer(CURL *easy, CURLoption option, curl_write_callback writer) {
    return curl_easy_setopt(easy, option, writer);
}

static inline CURLMcode curl_keep_connections(CURLM *multi, long count) {
    return curl_multi_setopt(multi, CURLMOPT_MAXCONNECTS, count);
}

// The result is 0 if no request was sent.
static inline long curl_request_size(CURL *easy) {
    long size = 0;
    curl_easy_getinfo(easy, CURLINFO_REQUEST_SIZE, &size);
    return size;
}

// The result is 0 until a status line has arrived.
static inline long curl_response_status(CURL *easy) {
    long status = 0;
    curl_easy_getinfo(easy, CURLINFO_RESPONSE_CODE, &status);
    return status;
}
