// SPDX-License-Identifier: Apache-2.0

/// One change to one key.
public struct MeshWrite: Sendable {
    /// What a write requires of the key's current state on this node.
    public enum Condition: Hashable, Sendable {
        /// The key has one of these versions.
        case matches([String])
        /// The key has none of these versions.
        case differs([String])
        /// The key has a value.
        case exists
        /// The key has no value.
        case absent
    }

    package enum Operation: Sendable {
        case put([UInt8], contentType: String)
        case delete
        case increment(Int64, hasFloor: Bool)
        case patch([UInt8])
    }

    var operation: Operation
    let key: [UInt8]
    let namespace: String
    /// The write fails with `preconditionFailed` unless all of these hold.
    public var conditions: [Condition] = []
    /// How long after this put or patch the key expires: from one second to ten years.
    ///
    /// Without it, a put makes the key permanent, and a patch leaves its expiry as it is.
    public var ttl: Duration?
    /// Gives a put to a log the next receipt number of this series. It needs an idempotency key.
    public var series: String?
    /// The name of the `RightsMove.Holder` that gets an increment's rights, not yet validated.
    package var holder: String?
    /// How many rights an increment of 0 moves; nil for all.
    package var rights: Int64?
    /// Set by an adapter that has already parsed the body as JSON, to avoid a second pass.
    package var isParsedJSON = false
    /// Set by `MeshNode.put`, which has always accepted keys with percent escapes.
    var allowsAmbiguousKey = false
    /// Only `FileWriter` may write the head of a file.
    var isFileHead = false

    package init(_ operation: Operation, key: [UInt8], in namespace: String) {
        self.operation = operation
        self.key = key
        self.namespace = namespace
    }

    /// Replaces a value. A body of a JSON media type must be valid JSON.
    public static func put(
        _ body: [UInt8], for key: String, in namespace: String,
        contentType: String = "application/octet-stream"
    ) -> MeshWrite {
        MeshWrite(.put(body, contentType: contentType), key: Array(key.utf8), in: namespace)
    }

    /// Replaces a value with JSON text.
    public static func put(json: String, for key: String, in namespace: String) -> MeshWrite {
        .put(Array(json.utf8), for: key, in: namespace, contentType: "application/json")
    }

    /// Deletes a value.
    public static func delete(_ key: String, in namespace: String) -> MeshWrite {
        MeshWrite(.delete, key: Array(key.utf8), in: namespace)
    }

    /// Adds to a counter. With `hasFloor`, the write fails with `floor` rather than risk a total
    /// below zero.
    public static func increment(
        _ key: String, in namespace: String, by amount: Int64, hasFloor: Bool = false
    ) -> MeshWrite {
        MeshWrite(.increment(amount, hasFloor: hasFloor), key: Array(key.utf8), in: namespace)
    }

    /// Changes fields of an object with a JSON merge patch (RFC 7396).
    public static func patch(json: String, for key: String, in namespace: String) -> MeshWrite {
        MeshWrite(.patch(Array(json.utf8)), key: Array(key.utf8), in: namespace)
    }

    /// The same write with a `ttl`.
    public func expiring(after ttl: Duration) -> MeshWrite {
        var write = self
        write.ttl = ttl
        return write
    }

    /// The same write with one more condition.
    public func only(if condition: Condition) -> MeshWrite {
        var write = self
        write.conditions.append(condition)
        return write
    }
}

/// Options that apply to a whole write or batch.
public struct MeshWriteOptions: Sendable {
    /// The site whose records are written, in a namespace that has records per site. The default
    /// is this node's site.
    public var site: String?
    /// Where the write must be stored before the call returns. The default is the highest level
    /// that the policies of the namespaces name.
    public var acknowledgement: Acknowledgement.Level?
    /// Waits until a server of `site` has stored the write, like `ack=delivered` over HTTP. It
    /// takes the place of `acknowledgement`, which must be nil.
    public var awaitsDelivery: Bool = false
    /// How long to wait for other servers: at most 30 seconds, and 500 ms by default.
    public var wait: Duration?
    /// Makes a retry return the first result instead of writing again. It has 1 to 128 bytes.
    public var idempotencyKey: String?
    /// Whether the idempotency key alone identifies the request, so that a retry with other writes
    /// returns a result too, instead of failing with `idempotencyMismatch`.
    package var isIdentifiedByKey: Bool = false
    /// Marks the write in the change feed, so that a connector can skip its own writes.
    public var origin: String?
    /// Set this if an earlier attempt with the same idempotency key got no definite result. A
    /// refusal which that attempt could contradict then becomes `outcomeUnknown`.
    public var isRetry: Bool = false
    /// Whether a batch may skip the puts that would not change their register.
    package var skipsUnchanged: Bool = false
    /// `NAMESPACE/KEY=NUMBER`. The write is refused if that record holds a higher number.
    package var fencingToken: String?

    /// Creates options.
    public init(
        site: String? = nil, acknowledgement: Acknowledgement.Level? = nil, wait: Duration? = nil,
        idempotencyKey: String? = nil
    ) {
        self.site = site
        self.acknowledgement = acknowledgement
        self.wait = wait
        self.idempotencyKey = idempotencyKey
    }
}
