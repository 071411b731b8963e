// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshQuery

/// A message whose body is parsed once, for all templates and selectors of a mapping.
struct ParsedMessage {
    private(set) var message: Message
    /// The deduplication id, which is equal for all redeliveries of the message.
    private(set) var dedupID: String?
    private let json: Result<JSONObject, StrictJSON.Failure>

    init(_ message: Message, dedupID: String? = nil) {
        self.message = message
        self.dedupID = dedupID ?? message.id
        do { json = .success(try JSONObject(message.body ?? [])) } catch { json = .failure(error) }
    }

    /// Unwraps a CloudEvent. Returns nil for a mesh's control events, and for any from `ownSource`.
    static func unwrapping(_ message: Message, ownSource: String) throws(BridgeError) -> Self? {
        let body = message.body ?? []
        if Envelope.isEvent(body, from: ownSource) { return nil }
        guard body.count == message.byteCount else {
            throw BridgeError(
                "the message has \(message.byteCount) bytes; only the first \(body.count) are kept")
        }
        let outer = Self(message)
        let structured = (try? outer.json.get()).flatMap(Envelope.init(structured:))
        if structured == nil, !body.isEmpty,
            message.contentType.map(MediaType.essence) == CloudEventEncoder.contentType
        {
            throw BridgeError("the message is not a valid CloudEvent 1.0")
        }
        guard let envelope = structured ?? Envelope(headers: message.headers) else { return outer }
        let isMarker = ![nil, .appended, .updated, .deleted].contains(envelope.type)
        if isMarker || envelope.source.hasPrefix(ownSource) { return nil }
        return Self(try envelope.unwrap(message), dedupID: envelope.dedupID)
    }

    mutating func setID(_ id: String) { (message.id, dedupID) = (id, id) }

    private func object(for user: @autoclosure () -> String) throws(BridgeError) -> JSONObject {
        do { return try json.get() } catch {
            let cause =
                message.byteCount == 0
                ? "it is empty; see the setting 'empty'" : "byte \(error.offset): \(error.reason)"
            throw BridgeError("\(user()) needs a body that is a valid JSON object (\(cause))")
        }
    }

    func matches(_ selector: ValueSelector, setting: String) throws(BridgeError) -> Bool {
        _ = try object(for: "'\(setting)'")
        guard let result = selector.matches(message.body ?? []) else {
            throw BridgeError("'\(setting)' compares a fraction with an integer beyond 53 bits")
        }
        return result
    }

    /// Returns the first of the fields that is not null, or the whole body if there are no paths.
    func part(at paths: [FieldPath]) throws(BridgeError) -> [UInt8] {
        if paths.isEmpty { return message.body ?? [] }
        let object = try object(for: "'value'")
        for path in paths {
            if let bytes = object.bytes(at: path.names) { return bytes }
        }
        let names = paths.map { "'\($0)'" }.joined(separator: " or ")
        throw BridgeError("the message has no value at \(names)")
    }

    /// - Parameter separator: divides the levels of the topic.
    func text(
        of variable: MessageVariable, separator: Unicode.Scalar, valuePaths: [FieldPath]
    ) throws(BridgeError) -> String {
        let text: String?
        switch variable {
        case .topic: text = message.topic
        case .level(let level, let includesRest):
            let levels = message.topic.unicodeScalars
                .split(separator: separator, omittingEmptySubsequences: false).dropFirst(level - 1)
            text = levels.prefix(includesRest ? .max : 1).map(String.init).joined(separator: "/")
        case .key: text = message.key.flatMap { String(validating: $0, as: UTF8.self) }
        case .id: text = message.id
        case .hash: text = Fingerprint.of([], body: message.body ?? [])
        case .header(let name): text = message.headers[name]
        case .json(let path): text = try object(for: "{\(variable)}").scalar(at: path)
        case .keyField(let path): text = try? JSONObject(message.key ?? []).scalar(at: path)
        case .valueField(let path):
            let part = try part(at: valuePaths)
            text = try? JSONObject(part).scalar(at: path)
        }
        guard let text, !text.isEmpty else {
            throw BridgeError("the message has no text for {\(variable)}")
        }
        return text
    }
}
