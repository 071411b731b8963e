// SPDX-License-Identifier: Apache-2.0

import CCurl
import MeshBridgeCore

/// Runs transfers side by side on the calling thread, and keeps their connections for later ones.
final class CurlPool {
    typealias Finished = (tag: Int, result: Result<WebhookResponse, BridgeError>)

    private static let pollMs: Int32 = 200

    private let handle: UnsafeMutableRawPointer
    private var transfers: [Int: CurlTransfer] = [:]

    init(connections: Int) throws(BridgeError) {
        guard curl_global_init(Int(CURL_GLOBAL_SSL)) == CURLE_OK, let handle = curl_multi_init()
        else { throw BridgeError("libcurl cannot start") }
        self.handle = handle
        // By default, libcurl closes idle connections as the number of transfers falls.
        try check(curl_keep_connections(handle, connections))
    }

    deinit {
        for transfer in transfers.values { curl_multi_remove_handle(handle, transfer.handle) }
        curl_multi_cleanup(handle)
    }

    var inFlight: Int { transfers.count }

    func start(_ transfer: CurlTransfer, tag: Int) throws(BridgeError) {
        try check(curl_multi_add_handle(handle, transfer.handle))
        transfers[tag] = transfer
    }

    /// Returns the transfers that have ended. If none has, it blocks briefly.
    func poll() throws(BridgeError) -> [Finished] {
        var remaining: Int32 = 0
        try check(curl_multi_perform(handle, &remaining))
        var codes: [UnsafeMutableRawPointer: CURLcode] = [:]
        while let message = curl_multi_info_read(handle, &remaining)?.pointee {
            codes[message.easy_handle] = message.data.result
        }
        var finished: [Finished] = []
        for (tag, transfer) in transfers
        where codes[transfer.handle] != nil || transfer.isBodyOverdue(at: .now) {
            let code = codes[transfer.handle] ?? CURLE_OPERATION_TIMEDOUT
            finished.append(
                (tag, transfer.response.map(Result.success) ?? .failure(transfer.failure(code))))
            try check(curl_multi_remove_handle(handle, transfer.handle))
            transfers[tag] = nil
        }
        if finished.isEmpty { try check(curl_multi_poll(handle, nil, 0, Self.pollMs, nil)) }
        return finished
    }

    private func check(_ code: CURLMcode) throws(BridgeError) {
        guard code != CURLM_OK else { return }
        throw BridgeError("libcurl: \(String(cString: curl_multi_strerror(code)))")
    }
}
