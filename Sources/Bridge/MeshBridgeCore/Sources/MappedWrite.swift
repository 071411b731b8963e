// SPDX-License-Identifier: Apache-2.0

package import MeshAPI

/// The write to the mesh that results from a broker's message.
package struct MappedWrite: Equatable, Sendable {
    package enum Effect: Equatable, Sendable {
        case put([UInt8], contentType: String)
        case patch([UInt8])
        case increment(Int64)
        case delete
    }

    package let namespace: String
    package let site: String?
    package let key: String
    package let effect: Effect
    package let messageID: String?

    package init(
        namespace: String, site: String?, key: String, effect: Effect, messageID: String? = nil
    ) {
        (self.namespace, self.site, self.key) = (namespace, site, key)
        (self.effect, self.messageID) = (effect, messageID)
    }

    /// The size of the key and the value.
    package var byteCount: Int {
        switch effect {
        case .put(let body, _), .patch(let body): key.utf8.count + body.count
        case .increment, .delete: key.utf8.count
        }
    }

    /// A key that is equal for every redelivery of the message, or nil if there is none.
    ///
    /// A log entry is identified by its content. Any other write needs the message's id, because a
    /// key may legitimately return to an earlier value.
    package func idempotencyKey(isLog: Bool, source: String) -> String? {
        guard let identity = isLog ? "" : messageID else { return nil }
        let (verb, body): (String, [UInt8]) =
            switch effect {
            case .put(let body, let type): ("put \(type)", body)
            case .patch(let body): ("patch", body)
            case .increment(let amount): ("increment \(amount)", [])
            case .delete: ("delete", [])
            }
        return Fingerprint.of([source, identity, namespace, site ?? "", key, verb], body: body)
    }
}

extension Problem {
    /// Whether the request itself is at fault, so that a retry would get the same response.
    package var refusesRequest: Bool {
        switch ErrorCode(rawValue: code) {
        case .unauthorised, .revoked, .hostRefused, .tooSlow, .lockLost: false
        // A response without a Holdfast error code came from a proxy.
        case nil: status == 413
        default: (400..<500).contains(status) && status != 429
        }
    }
}
