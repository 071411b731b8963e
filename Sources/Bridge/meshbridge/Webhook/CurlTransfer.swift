// SPDX-License-Identifier: Apache-2.0

import CCurl
import Glibc
import MeshBridgeCore

/// One request of libcurl, and as much of its response as has arrived.
final class CurlTransfer {
    /// A longer response is not worth reading only to keep its connection.
    private static let bodyBytesMax = 64 << 10
    /// Some servers neither announce the length of a response nor close the connection.
    private static let bodyTimeout = Duration.seconds(1)
    private static let retryHeaderNames: Set<String> = ["date", "retry-after"]

    let handle: UnsafeMutableRawPointer
    private let errorText = UnsafeMutablePointer<CChar>.allocate(capacity: Int(CURL_ERROR_SIZE))
    private var headers: UnsafeMutablePointer<curl_slist>?
    private var retryHeaders: [String: String] = [:]
    private var body: [UInt8] = []
    private var bodyDeadline: ContinuousClock.Instant?

    init() throws(BridgeError) {
        guard let handle = curl_easy_init() else { throw BridgeError("libcurl cannot start") }
        self.handle = handle
        errorText.initialize(to: 0)
        try set(CURLOPT_ERRORBUFFER, pointer: errorText)
        try set(CURLOPT_NOSIGNAL, number: 1)
        try set(CURLOPT_WRITEDATA, pointer: Unmanaged.passUnretained(self).toOpaque())
        try check(
            curl_set_writer(handle, CURLOPT_WRITEFUNCTION) { bytes, _, count, context in
                guard let context else { return 0 }
                let transfer = Unmanaged<CurlTransfer>.fromOpaque(context).takeUnretainedValue()
                transfer.body += UnsafeRawBufferPointer(start: bytes, count: count)
                return transfer.body.count > CurlTransfer.bodyBytesMax ? 0 : count
            })
        // curl_easy_header would need libcurl 7.83, and Ubuntu 22.04 has 7.81.
        try set(CURLOPT_HEADERDATA, pointer: Unmanaged.passUnretained(self).toOpaque())
        try check(
            curl_set_writer(handle, CURLOPT_HEADERFUNCTION) { bytes, _, count, context in
                guard let context else { return 0 }
                let transfer = Unmanaged<CurlTransfer>.fromOpaque(context).takeUnretainedValue()
                transfer.receive(headerLine: UnsafeRawBufferPointer(start: bytes, count: count))
                return count
            })
    }

    deinit {
        curl_easy_cleanup(handle)
        curl_slist_free_all(headers)
        errorText.deallocate()
    }

    func set(_ option: CURLoption, number: Int) throws(BridgeError) {
        try check(curl_set_number(handle, option, number))
    }

    func set(_ option: CURLoption, text: String?) throws(BridgeError) {
        try check(Arena.with { curl_set_pointer(handle, option, $0.string(text)) })
    }

    private func set(_ option: CURLoption, pointer: UnsafeRawPointer?) throws(BridgeError) {
        try check(curl_set_pointer(handle, option, pointer))
    }

    /// An empty value removes a header that libcurl would add.
    func post(_ body: [UInt8], headers: [(String, String)]) throws(BridgeError) {
        for (name, value) in headers {
            guard let list = curl_slist_append(self.headers, "\(name): \(value)") else {
                return try check(CURLE_OUT_OF_MEMORY)
            }
            self.headers = list
        }
        try set(CURLOPT_HTTPHEADER, pointer: self.headers)
        try set(CURLOPT_POSTFIELDSIZE, number: body.count)
        try set(CURLOPT_COPYPOSTFIELDS, pointer: body)
    }

    func check(_ code: CURLcode) throws(BridgeError) {
        if code != CURLE_OK { throw failure(code) }
    }

    func failure(_ code: CURLcode) -> BridgeError {
        // These details contain the elapsed time, so each retry would be logged as a new error.
        let isBrief =
            errorText[0] == 0 || [CURLE_COULDNT_CONNECT, CURLE_OPERATION_TIMEDOUT].contains(code)
        let text = isBrief ? String(cString: curl_easy_strerror(code)) : String(cString: errorText)
        return BridgeError(
            "cannot reach the webhook: \(text)", isOutage: curl_request_size(handle) == 0)
    }

    /// Nil until a final status has arrived. An error after that does not void the response.
    var response: WebhookResponse? {
        status.map { WebhookResponse(status: $0, retryAfter: retryAfter, body: body) }
    }

    /// Whether the status arrived so long ago that the body is no longer worth waiting for.
    func isBodyOverdue(at now: ContinuousClock.Instant) -> Bool {
        if bodyDeadline == nil, status != nil { bodyDeadline = now + Self.bodyTimeout }
        return bodyDeadline.map { now >= $0 } ?? false
    }

    private var status: Int? {
        let status = curl_response_status(handle)
        return status >= 200 ? status : nil
    }

    /// The `Retry-After` delay. A date is relative to the response's `Date`, as clocks may differ.
    private var retryAfter: Duration? {
        guard let text = retryHeaders["retry-after"] else { return nil }
        if let seconds = UInt32(text) { return .seconds(seconds) }
        let until = curl_getdate(text, nil)
        let sent = retryHeaders["date"].map { curl_getdate($0, nil) } ?? -1
        let now = sent < 0 ? time(nil) : sent
        return until > now ? .seconds(until - now) : nil
    }

    private func receive(headerLine: UnsafeRawBufferPointer) {
        let line = String(decoding: headerLine, as: UTF8.self)
        // The response of a proxy, or an interim one, may precede the final response.
        if line.hasPrefix("HTTP/") { retryHeaders = [:] }
        let name: String = line.prefix { $0 != ":" }.lowercased()
        guard Self.retryHeaderNames.contains(name), retryHeaders[name] == nil else { return }
        let words: [Substring] = line.dropFirst(name.count + 1).split { $0.isWhitespace }
        retryHeaders[name] = words.joined(separator: " ")
    }
}
