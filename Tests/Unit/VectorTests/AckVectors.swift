// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshCrypto
import MeshReplication
import MeshTesting

/// Generates the test vectors for write acknowledgements, and for a few related encodings.
///
/// A server that has taken a write sends an `AckRequest` to ask replicas to confirm that they store
/// its log. Each responds with a signed `ReplicaAck`. The vectors' file names are fixed, and use
/// other words than the code:
///
/// - `want` is an `AckRequest`, and `holding` is a `ReplicaAck`.
/// - `whose` (the error "whose disk") is the request's field for the kind of replica.
/// - `place` is a sequence number.
/// - A `named` record carries the ID of the client's request.
enum AckVectors {
    static func reencode(_ bytes: [UInt8], in mesh: MeshID) throws -> [UInt8] {
        let ack = try ReplicaAck(decoding: bytes)
        guard ack.isAuthentic(in: mesh) else { throw Refusal.badSignature }
        return ack.encoded
    }

    static func write(_ author: Author, _ key: SigningKey, enrol: SigningKey, in mesh: MeshID)
        throws
    {
        func write(
            _ format: String, _ name: String, _ expect: String, _ bytes: [UInt8], _ text: String
        )
            throws
        {
            try Vector(
                name: "\(format)-\(name).txt", format: format, expect: expect, bytes: bytes
            ).write(text)
        }
        // Each call of `write` passes the format, the name of the case, the expected result of
        // decoding, the bytes and a description.
        let scope = Scope(namespace: "orders", audience: .site("s1"))
        let log = LogName(scope: scope, author: author)
        // An ack request ends with an 8-byte sequence number and a byte for who must store the log.
        let ackRequest = AckRequest(log, through: 9, .remote).encoded
        try write("want", "ok", "ok", ackRequest, "Requests a central ack through record 9.")
        try write(
            "want", "whose", "refused \(WireError.invalid("whose disk"))",
            ackRequest.dropLast() + [2],
            "Unknown replica kind 2.")
        try write(
            "want", "place-0", "refused \(WireError.invalid("sequence"))",
            ackRequest.dropLast(9) + [UInt8](repeating: 0, count: 8) + [1],
            "Sequence number 0; logs start at 1.")
        // Rights are the amount that a server may subtract from a bounded counter.
        let rights = RightsMessage(scope, try RecordKey("shirt"), amount: 2).encoded
        try write("rights", "ok", "ok", rights, "Asks a peer for the right to subtract 2.")
        try write(
            "rights", "amount-0", "refused \(WireError.invalid("amount"))", rights.dropLast() + [0],
            "A request for an amount of 0.")
        let requestInfo = RequestInfo(
            id: RequestInfo.id(of: "till-4/17"), index: 0, count: 1, isNew: true)
        let record = Record(
            kind: .put, stamp: HybridTime(77), key: try RecordKey("soup/1"), context: .empty,
            contentType: "text/plain", body: Array("hot".utf8),
            extensions: Extensions([requestInfo.field]))
        try write("record", "named", "ok", record.encoded, "A record with an idempotency key.")
        let policy = PolicyDocument(
            of: "orders", .orders, ackLevel: .site(2), created: 1_700_000_000_000, key: enrol,
            mesh: mesh)
        try write(
            "policy-document", "ack", "ok", policy.encoded,
            "A policy that requires acks from two servers of the site.")
        let ack = ReplicaAck(
            of: log, StoredRange(after: 3, through: 9, commit: Blake2b.hash([7])), key: key,
            mesh: mesh)
        let bytes = ack.encoded
        try `The vectors`().writeValid("holding", bytes, "Acknowledges a log through record 9.")
        var tampered = bytes
        // This byte is in the commit's hash, which precedes the 64-byte signature.
        tampered[tampered.count - 70] ^= 1
        try write(
            "holding", "changed", "refused \(Refusal.badSignature)", tampered,
            "An ack whose commit hash was altered after signing.")
    }
}
