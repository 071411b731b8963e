// SPDX-License-Identifier: Apache-2.0

package import MeshAPI
internal import MeshCore
internal import MeshQuery

/// How a source turns a broker's message or a table's row into a write to a record. The record's
/// *address* is its namespace, site and key. The *conditions* are `filter` and `deleteWhen`.
package struct Mapping: Sendable {
    package enum Operation: String, CaseIterable, Sendable { case put, patch, increment, delete }

    enum EmptyMessage: Sendable { case put, delete, ignore }

    private static let valueBytesMax = 64 << 10

    package let namespace: Template<MessageVariable>
    package let site: Template<MessageVariable>?
    package let key: Template<MessageVariable>
    /// Replaces the message's own id.
    let id: Template<MessageVariable>?
    package let operation: Operation
    let amount: Template<MessageVariable>?  // Set if and only if `operation` is `.increment`.
    /// The default for messages without a content type.
    let contentType: String
    let separator: Unicode.Scalar  // Divides the levels of a topic.
    let filter: ValueSelector?
    let deleteWhen: ValueSelector?
    /// Suppresses the warning that `filter` and `deleteWhen` exclude every message.
    package let allowsNoMatch: Bool
    /// The fields to store: the first that is not null is used. If empty, the whole body is stored.
    let valuePaths: [FieldPath]
    let empty: EmptyMessage  // What to do with a message whose body has no bytes.
    /// Whether another source of the bridge may write to the same addresses.
    var sharesRecords: Bool = false

    var deletesConditionally: Bool { deleteWhen != nil || empty == .delete }

    package var addressVariables: [MessageVariable] {
        namespace.variables + (site?.variables ?? []) + key.variables
    }

    /// The top-level members of the body on which the address depends.
    package var addressFields: Set<String> { Set(addressPaths.compactMap(\.first)) }

    /// The `addressFields` whose length does not matter. In `{json.a}{json.b}`, only a fixed length
    /// keeps different rows apart.
    var delimitedFields: Set<String> {
        let joined: [[String]] = memberPaths(of: key.undelimitedVariables)
        return addressFields.subtracting(keyFields.intersection(joined.compactMap(\.first)))
    }

    /// The key's fields, except one that is the only variable of the namespace or the site, and so
    /// keeps rows apart by itself.
    var keyFields: Set<String> {
        let others: [[MessageVariable]] = [namespace.variables, site?.variables ?? []]
        let sole: [[String]] = others.filter { $0.count == 1 }.flatMap(memberPaths)
        let all: [[String]] = memberPaths(of: key.variables)
        return Set(all.compactMap(\.first)).subtracting(sole.compactMap(\.first))
    }

    /// The top-level members of the body that the conditions read.
    package var conditionFields: Set<String> { Set(conditionPaths.compactMap(\.first)) }

    var paths: [[String]] { addressPaths + conditionPaths + valuePaths.map(\.names) }

    private var addressPaths: [[String]] { memberPaths(of: addressVariables) }

    private func memberPaths(of variables: [MessageVariable]) -> [[String]] {
        variables.flatMap { variable -> [[String]] in
            switch variable {
            case .json(let path): [path]
            case .valueField(let path):
                valuePaths.isEmpty ? [path] : valuePaths.map { $0.names + path }
            default: []
            }
        }
    }

    private var conditionPaths: [[String]] {
        let paths: [FieldPath] = [filter, deleteWhen].flatMap { Array($0?.paths ?? []) }
        return paths.map { ($0.list ?? []) + $0.names }
    }

    /// Whether the two mappings may produce the same address.
    func overlaps(_ other: Mapping) -> Bool {
        if let site, let otherSite = other.site, !site.overlaps(otherSite) { return false }
        return namespace.overlaps(other.namespace) && key.overlaps(other.key)
    }

    /// Warns if all messages map to one key. Increments are exempt, as one counter is common.
    package var constantKeyWarning: String? {
        guard operation != .increment, let key = key.constant else { return nil }
        return "every message has the key '\(key)'; a variable needs braces, as in {json.id}"
    }

    /// An example address for testing write permissions. It is nil if the namespace or the site
    /// depends on the message.
    package var sample: (namespace: String, site: String?, key: String)? {
        let siteVariables: [MessageVariable] = site?.variables ?? []
        guard let namespace = namespace.constant, siteVariables.isEmpty else { return nil }
        return (namespace, site?.constant, key.render { _ in "check" })
    }

    /// Throws if a namespace refuses every write of this mapping.
    package func check(_ policy: NamespaceView) throws(BridgeError) {
        guard site == nil || policy.audience == "site" else {
            throw BridgeError("'\(policy.name)' is shared between sites; remove 'site'")
        }
        if deletesConditionally, policy.merge == "log" {
            throw BridgeError(
                "the log '\(policy.name)' has no deletions; remove 'delete_when' and 'empty: delete'"
            )
        }
        let supportedMergeKinds: [String] =
            switch operation {
            case .put: ["register", "fields", "log"]
            case .patch: ["fields"]
            case .increment: ["counter"]
            case .delete: ["register", "fields"]
            }
        guard !supportedMergeKinds.contains(policy.merge) else { return }
        throw BridgeError(
            "the operation '\(operation.rawValue)' does not apply to the \(policy.merge) '\(policy.name)'"
        )
    }

    /// The write for a message, or nil if the message is to be ignored.
    ///
    /// - Parameter ownSource: the prefix of the CloudEvents `source` of this mesh's own events.
    ///   Those events are ignored, because writing them back would publish them again.
    /// - Throws: why the message can never be written.
    package func write(for received: Message, ownSource: String) throws(BridgeError) -> MappedWrite?
    {
        guard let parsed = try ParsedMessage.unwrapping(received, ownSource: ownSource) else {
            return nil
        }
        return try write(for: parsed)
    }

    /// The record that a message concerns, even if its value cannot be written.
    package func address(of message: Message, ownSource: String) -> RecordAddress? {
        var parsed =
            (try? ParsedMessage.unwrapping(message, ownSource: ownSource)) ?? ParsedMessage(message)
        if let id, let text = try? render(id, for: parsed) { parsed.setID(text) }
        guard let write = try? makeWrite(.delete, addressedBy: parsed) else { return nil }
        return RecordAddress(write)
    }

    /// Whether a row, which needs to contain only the `conditionFields`, should have a record.
    package func admits(row: [UInt8]) throws(BridgeError) -> Bool {
        try admits(Self.parse(row: row, topic: ""))
    }

    /// Whether the conditions let a message be written. Returns nil if there are no conditions,
    /// if they cannot be evaluated, or if the message is ignored regardless of them.
    func admits(_ message: Message, ownSource: String) -> Bool? {
        guard filter != nil || deleteWhen != nil,
            let parsed = try? ParsedMessage.unwrapping(message, ownSource: ownSource)
        else { return nil }
        return try? admits(parsed)
    }

    private func admits(_ parsed: ParsedMessage) throws(BridgeError) -> Bool {
        if let filter, try !parsed.matches(filter, setting: "filter") { return false }
        guard let deleteWhen else { return true }
        return try !parsed.matches(deleteWhen, setting: "delete_when")
    }

    /// The write for a table's row as a JSON object, or nil if the filter excludes the row.
    ///
    /// - Parameter record: the row's address, if it has a valid one. It can lack a value's padding.
    func write(row: [UInt8], topic: String, at record: RecordAddress?) throws(BridgeError)
        -> MappedWrite?
    {
        try write(for: Self.parse(row: row, topic: topic), at: record)
    }

    /// The deletion of a row, which needs to contain only the `addressFields`.
    package func deletion(row: [UInt8], topic: String) throws(BridgeError) -> MappedWrite {
        try makeWrite(.delete, addressedBy: Self.parse(row: row, topic: topic))
    }

    /// A row is not truncated like a message, because even an oversized one has an address.
    private static func parse(row: [UInt8], topic: String) -> ParsedMessage {
        var message = Message(topic: topic, body: [UInt8]())
        message.replaceBody(with: row)
        return ParsedMessage(message)
    }

    private func write(for received: ParsedMessage, at record: RecordAddress? = nil)
        throws(BridgeError) -> MappedWrite?
    {
        var parsed = received
        let isEmpty = parsed.message.byteCount == 0
        if isEmpty, empty == .ignore { return nil }
        let isTombstone = parsed.message.body == nil || (isEmpty && empty == .delete)
        var deletes = isTombstone && operation != .increment
        if !deletes {
            if let filter, try !parsed.matches(filter, setting: "filter") { return nil }
            if let deleteWhen { deletes = try parsed.matches(deleteWhen, setting: "delete_when") }
        }
        if let id { parsed.setID(try render(id, for: parsed)) }
        let change: MappedWrite.Effect = try deletes ? .delete : effect(of: parsed)
        guard let record else { return try makeWrite(change, addressedBy: parsed) }
        return MappedWrite(
            namespace: record.namespace, site: record.site, key: record.key, effect: change)
    }

    private func render(_ template: Template<MessageVariable>, for parsed: ParsedMessage)
        throws(BridgeError) -> String
    {
        try template.render { variable throws(BridgeError) in
            try parsed.text(of: variable, separator: separator, valuePaths: valuePaths)
        }
    }

    private func makeWrite(_ effect: MappedWrite.Effect, addressedBy parsed: ParsedMessage)
        throws(BridgeError) -> MappedWrite
    {
        let write = MappedWrite(
            namespace: try render(namespace, for: parsed),
            site: try site.map { site throws(BridgeError) in try render(site, for: parsed) },
            key: try render(key, for: parsed), effect: effect, messageID: parsed.dedupID)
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

    private func effect(of parsed: ParsedMessage) throws(BridgeError) -> MappedWrite.Effect {
        if let amount {
            let text = try render(amount, for: parsed)
            guard let amount = Int64(text) else {
                throw BridgeError("the amount '\(text.prefix(80))' is not an integer")
            }
            guard parsed.dedupID != nil else {
                throw BridgeError("an increment needs a message id to count once; set 'id'")
            }
            return .increment(amount)
        }
        if operation == .delete { return .delete }
        let body = try parsed.part(at: valuePaths)
        guard body.count <= Self.valueBytesMax else {
            throw BridgeError(
                "the value has \(body.count) bytes; the limit is \(Self.valueBytesMax)")
        }
        if operation == .patch { return .patch(body) }
        // The message's content type describes the whole body, so it does not apply to one field.
        let messageType = valuePaths.isEmpty ? parsed.message.contentType : nil
        return .put(body, contentType: messageType ?? contentType)
    }
}
