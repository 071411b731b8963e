// SPDX-License-Identifier: Apache-2.0

package import MeshCore
package import MeshCrypto

/// A signed document that ends a node's membership and says how much of each log remains valid.
///
/// A log that lies within `span` but has no cutoff is entirely void, so a stolen key cannot write
/// to a log that the operator overlooked. The format is in the article `TrustDocuments`.
package struct Revocation: Hashable, Sendable {
    package static let byteCountMax = 60 << 10
    package static let cutoffsMax = 1024
    package static let serialsMax = 16
    package static let reasonBytesMax = 200
    package static let namespace = "_revoked"
    /// Every node holds all revocations.
    package static let scope = Scope(namespace: namespace, audience: .all)
    package static let contentType = "application/vnd.mesh.revocation"

    /// The tag of the extension that encodes `serials`.
    private static let ticketsTag: UInt8 = 1
    /// The tag of the extension that encodes `span`.
    private static let spanTag: UInt8 = 2
    private static let spanByteCountMax = 512

    /// The point after which one of the node's logs is void.
    package struct Cutoff: Hashable, Comparable, Sendable {
        package let scope: Scope
        package let generation: WriterGeneration
        /// The last valid sequence number, at least 1.
        package let through: UInt64
        /// The hashes that identify the lists of the log's valid commits (see `Inventory`). Empty
        /// if the valid commits were not all known at the time of signing.
        package let lists: [[UInt8]]

        package init(
            scope: Scope, generation: WriterGeneration, through: UInt64, lists: [[UInt8]] = []
        ) {
            self.scope = scope
            self.generation = generation
            self.through = through
            self.lists = lists
        }

        package var log: Log { Log(scope: scope, generation: generation) }

        package static func < (lhs: Cutoff, rhs: Cutoff) -> Bool {
            (lhs.log, lhs.through) < (rhs.log, rhs.through)
        }
    }

    package let node: NodeID
    /// Milliseconds since 1970 by the signer's clock. It is only displayed.
    package let created: UInt64
    /// The operator's explanation, which may be empty.
    package let reason: String
    /// The range of logs that this document covers.
    package let span: Span
    /// In ascending order.
    package let cutoffs: [Cutoff]
    /// The serials of the node's enrolment tickets, ascending. Any other node that enrolled with a
    /// copy of one of them is excluded too.
    package let serials: [[UInt8]]
    /// False if a retired key signed it and the root document's allowlist omits it.
    package let isTrusted: Bool
    package let body: [UInt8]
    package let encoded: [UInt8]

    /// Makes and signs a revocation; the caller has checked that it `fits`.
    package init(
        of node: NodeID, created: UInt64, reason: String, span: Span = .all, cutoffs: [Cutoff],
        serials: [[UInt8]] = [], key: SigningKey, mesh: MeshID
    ) {
        precondition(Self.fits(reason: reason, cutoffs: cutoffs), "the caller checks the size")
        precondition(cutoffs.allSatisfy { span.contains($0.log) }, "a cutoff is outside the span")
        precondition(
            serials.count <= Self.serialsMax
                && serials.allSatisfy { $0.count == Ticket.serialByteCount },
            "the serials are too many or malformed")
        self.node = node
        self.created = created
        self.reason = reason
        self.span = span
        self.cutoffs = cutoffs.sorted()
        self.serials = serials.sorted { $0.lexicographicallyPrecedes($1) }
        body = Self.body(
            of: node, created: created, reason: reason, span: span, cutoffs: self.cutoffs,
            serials: self.serials)
        isTrusted = true
        encoded = SignedDocument(body, .revocation, key: key, mesh: mesh).encoded
    }

    package static func fits(reason: String, cutoffs: [Cutoff]) -> Bool {
        guard cutoffs.count <= cutoffsMax, reason.utf8.count <= reasonBytesMax else { return false }
        let maxSerials = Array(
            repeating: [UInt8](repeating: 0, count: Ticket.serialByteCount), count: serialsMax)
        let body = body(
            of: .zero, created: 0, reason: reason, span: .all, cutoffs: cutoffs, serials: maxSerials
        )
        // The envelope adds a 2-byte length, a 32-byte key and the signature.
        return body.count + spanByteCountMax + 2 + 32 + Signature.byteCount <= byteCountMax
    }

    private static func body(
        of node: NodeID, created: UInt64, reason: String, span: Span, cutoffs: [Cutoff],
        serials: [[UInt8]]
    ) -> [UInt8] {
        var body = WireWriter()
        body.u8(1)
        body.append(node)
        body.u64(created)
        body.short(reason.utf8)
        body.u16(UInt16(cutoffs.count))
        for cutoff in cutoffs {
            body.scope(cutoff.scope)
            body.u64(cutoff.generation.value)
            body.u64(cutoff.through)
            body.u8(UInt8(cutoff.lists.count))
            for listID in cutoff.lists { body.append(listID) }
        }
        body.u8((serials.isEmpty ? 0 : 1) + (span == .all ? 0 : 1))
        if !serials.isEmpty {
            body.u8(ticketsTag)
            body.u8(UInt8(serials.count))
            for serial in serials { body.append(serial) }
        }
        if span != .all {
            body.u8(spanTag)
            span.encode(to: &body)
        }
        return body.bytes
    }

    /// Decodes a revocation and verifies it against the root document.
    ///
    /// A revocation signed by a retired key still decodes, because all servers must store the same
    /// records. It takes effect only if `isTrusted`.
    package init(decoding bytes: [UInt8], root: RootDocument) throws(TrustError) {
        let document: SignedDocument
        do throws(WireError) {
            document = try SignedDocument(
                decoding: bytes, name: "revocation", limit: Self.byteCountMax)
            var fields = WireReader(document.body)
            guard try fields.u8() == 1 else { throw .invalid("revocation version") }
            node = try fields.bytes32()
            created = try fields.u64()
            reason = try Self.reason(&fields)
            let cutoffs = try Self.cutoffs(&fields)
            let (serials, span) = try Self.extensions(&fields)
            try fields.finish()
            guard cutoffs.allSatisfy({ span.contains($0.log) }) else { throw .invalid("span") }
            (self.cutoffs, self.serials, self.span) = (cutoffs, serials, span)
        } catch {
            throw .malformed("revocation", error)
        }
        let status = try document.verify(
            "revocation", .revocation, by: .revoke, root: root, unknown: .unknownRevokeKey)
        isTrusted = status == .trusted
        body = document.body
        encoded = bytes
    }

    private static func reason(_ reader: inout WireReader) throws(WireError) -> String {
        let bytes = try reader.short()
        guard bytes.count <= reasonBytesMax else {
            throw .tooLong("reason", bytes.count, limit: reasonBytesMax)
        }
        guard let text = String(validating: bytes, as: UTF8.self) else { throw .invalid("reason") }
        return text
    }

    /// Decodes the optional extensions, which must be in ascending order of tag.
    private static func extensions(
        _ reader: inout WireReader
    ) throws(WireError) -> (serials: [[UInt8]], span: Span) {
        var (serials, span, last) = ([[UInt8]](), Span.all, UInt8(0))
        for _ in 0..<(try reader.u8()) {
            let tag = try reader.u8()
            guard tag > last else { throw .unordered("extensions") }
            switch tag {
            case ticketsTag: serials = try Self.serials(&reader)
            case spanTag: span = try Span(from: &reader)
            default: throw .invalid("extension")
            }
            last = tag
        }
        return (serials, span)
    }

    private static func serials(_ reader: inout WireReader) throws(WireError) -> [[UInt8]] {
        let count = Int(try reader.u8())
        guard count > 0 else { throw .invalid("serials") }
        guard count <= serialsMax else { throw .tooLong("serials", count, limit: serialsMax) }
        var list: [[UInt8]] = []
        for _ in 0..<count {
            let serial = try reader.take(Ticket.serialByteCount)
            guard list.last?.lexicographicallyPrecedes(serial) ?? true else {
                throw .unordered("serials")
            }
            list.append(serial)
        }
        return list
    }

    private static func cutoffs(_ reader: inout WireReader) throws(WireError) -> [Cutoff] {
        let count = Int(try reader.u16())
        guard count <= cutoffsMax else { throw .tooLong("cuts", count, limit: cutoffsMax) }
        var list: [Cutoff] = []
        for _ in 0..<count {
            let cutoff = Cutoff(
                scope: try reader.scope(), generation: WriterGeneration(try reader.u64()),
                through: try reader.sequence(), lists: try listIDs(&reader))
            if let last = list.last, last.log >= cutoff.log { throw .unordered("cuts") }
            list.append(cutoff)
        }
        return list
    }

    private static func listIDs(_ reader: inout WireReader) throws(WireError) -> [[UInt8]] {
        var listIDs: [[UInt8]] = []
        for _ in 0..<(try reader.u8()) { listIDs.append(try reader.take(Inventory.nameByteCount)) }
        return listIDs
    }

    /// The key of the record that stores it: the node ID, then a prefix of the document's hash.
    package var key: RecordKey {
        let name = Hex.encode(Blake2b.hash(encoded).array.prefix(16))
        // Hexadecimal digits with one slash always form a valid key.
        guard let key = try? RecordKey("\(node)/\(name)") else {
            preconditionFailure("a hexadecimal path is a valid key")
        }
        return key
    }
}
