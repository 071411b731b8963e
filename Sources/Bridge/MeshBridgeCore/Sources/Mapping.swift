// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore

/// How a source turns a message into a write.
package struct Mapping: Sendable {
    package enum Operation: String, CaseIterable, Sendable { case put, patch, increment, delete }

    private static let valueBytesMax = 64 << 10

    package let namespace: Template<MessageVariable>
    let site: Template<MessageVariable>?
    let key: Template<MessageVariable>
    /// Replaces the message's own id.
    let id: Template<MessageVariable>?
    let operation: Operation
    let amount: Template<MessageVariable>?
    /// For messages that name none.
    let contentType: String
    let separator: Unicode.Scalar

    /// A place that this mapping writes to, for testing permissions. Nil if the scope depends on
    /// the message.
    package var sample: (namespace: String, site: String?, key: String)? {
        guard let namespace = namespace.constant, site?.variables.isEmpty != false else {
            return nil
        }
        return (namespace, site?.constant, key.render { _ in "check" })
    }

    /// Throws if a namespace refuses every write of this mapping.
    package func check(_ policy: NamespaceView) throws(BridgeError) {
        guard site == nil || policy.audience == "site" else {
            throw BridgeError("'\(policy.name)' is shared between sites; remove 'site'")
        }
        let kinds: [String] =
            switch operation {
            case .put: ["register", "fields", "log"]
            case .patch: ["fields"]
            case .increment: ["counter"]
            case .delete: ["register", "fields"]
            }
        guard !kinds.contains(policy.merge) else { return }
        throw BridgeError(
            "the operation '\(operation.rawValue)' does not apply to the \(policy.merge) '\(policy.name)'"
        )
    }

    /// The write for a message, or nil if the message is to be ignored.
    ///
    /// - Parameter ownSource: `BridgeIdentity.eventSource`. Writing such events back would loop.
    /// - Throws: why the message can never be written.
    package func write(for received: Message, ownSource: String) throws(BridgeError) -> MappedWrite?
    {
        guard var message = try Self.unwrap(received, ownSource: ownSource) else { return nil }
        func render(_ template: Template<MessageVariable>) throws(BridgeError) -> String {
            try template.render { variable throws(BridgeError) in
                try variable.value(in: message, separator: separator)
            }
        }
        if let id { message.id = try render(id) }
        let write = MappedWrite(
            namespace: try render(namespace), site: try site.map(render), key: try render(key),
            effect: try effect(of: message, amount: try amount.map(render)), messageID: message.id)
        guard Name.isValidNamespace(write.namespace) else {
            throw BridgeError("'\(write.namespace.prefix(80))' is not a valid namespace")
        }
        if let site = write.site, !Name.isValid(site) {
            throw BridgeError("'\(site.prefix(80))' is not a valid site")
        }
        do { _ = try RecordKey(validating: Array(write.key.utf8)) } catch {
            throw BridgeError("'\(write.key.prefix(80))' is not a valid key: \(error)")
        }
        return write
    }

    private static func unwrap(_ message: Message, ownSource: String) throws(BridgeError)
        -> Message?
    {
        guard let body = message.body else { return message }
        if Envelope.isEvent(body, from: ownSource) { return nil }
        guard body.count == message.byteCount else {
            throw BridgeError(
                "the message has \(message.byteCount) bytes; only the first \(body.count) are kept")
        }
        guard let envelope = Envelope(body) else {
            if message.contentType.map(MediaType.essence) == CloudEventEncoder.contentType {
                throw BridgeError("the message is not a valid CloudEvent 1.0")
            }
            return message
        }
        let isMarker = [.reset, .complete, .retracted, .expired, .erased].contains(
            CloudEventType(rawValue: envelope.type))
        return isMarker || envelope.source.hasPrefix(ownSource) ? nil : try envelope.unwrap(message)
    }

    private func effect(of message: Message, amount: String?) throws(BridgeError)
        -> MappedWrite.Effect
    {
        if operation == .increment {
            guard let amount = amount.flatMap({ Int64($0) }) else {
                throw BridgeError("the amount '\((amount ?? "").prefix(80))' is not an integer")
            }
            guard message.id != nil else {
                throw BridgeError("an increment needs a message id to count once; set 'id'")
            }
            return .increment(amount)
        }
        guard let body = message.body, operation != .delete else { return .delete }
        guard body.count <= Self.valueBytesMax else {
            throw BridgeError(
                "the value has \(body.count) bytes; the limit is \(Self.valueBytesMax)")
        }
        if operation == .patch { return .patch(body) }
        return .put(body, contentType: message.contentType ?? contentType)
    }
}

/// The write that a message stands for.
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
    let messageID: String?

    /// A key that is equal for every delivery of the message, or nil if there is none.
    ///
    /// A log entry is identified by its content. A state needs the message's id, because the same
    /// value may rightly be written again after another.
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
        case .unauthorised, .revoked, .hostRefused, .tooSlow: false
        // Without a code of ours, the response came from a proxy.
        case nil: status == 413
        default: (400..<500).contains(status) && status != 429
        }
    }
}
