// SPDX-License-Identifier: Apache-2.0

package import MeshCore
internal import MeshCrypto

/// Encrypts datagrams to members, and decrypts theirs with replay protection.
///
/// On every link, each end sends the random key with which it will decrypt. Only those two nodes
/// know it, so no member can impersonate another, and datagrams from before a restart are useless.
package struct DatagramKeys: Sendable {
    package enum Refusal: String, Error, Sendable {
        case malformed
        case unknownKey = "unknown_key"
        case notAuthentic = "not_authentic"
        case replayed
    }

    private struct Sending: Sendable {
        let key: Bytes32
        let keyID: UInt64
        var counter: UInt64 = 0
    }

    private struct Receiving: Sendable {
        let key: Bytes32
        let peer: NodeID
        var highest: UInt64 = 0
        /// A bitmap of received counters, in which bit n stands for `highest - n`.
        var seen: UInt64 = 0
    }

    private var sending: [NodeID: Sending] = [:]
    private var receiving: [UInt64: Receiving] = [:]
    private var keyIDs: [NodeID: [UInt64]] = [:]

    package init() {}

    private static func keyID(_ key: Bytes32) -> UInt64 { Blake2b.hash(key.array).short }

    package func canSend(to node: NodeID) -> Bool { sending[node] != nil }

    /// Installs the key that a member has supplied for datagrams to it.
    package mutating func setSendKey(for node: NodeID, using key: Bytes32) {
        sending[node] = Sending(key: key, keyID: Self.keyID(key))
    }

    /// Installs the key that this node has supplied to a member. The previous key stays valid.
    package mutating func addReceiveKey(for node: NodeID, using key: Bytes32) {
        let keyID = Self.keyID(key)
        receiving[keyID] = Receiving(key: key, peer: node)
        var all = (keyIDs[node] ?? []) + [keyID]
        while all.count > 2 { receiving[all.removeFirst()] = nil }
        keyIDs[node] = all
    }

    /// Drops a key that the member no longer has, because it stopped, left or restarted.
    package mutating func forgetSending(to node: NodeID) { sending[node] = nil }

    package mutating func forget(_ node: NodeID) {
        sending[node] = nil
        for keyID in keyIDs.removeValue(forKey: node) ?? [] { receiving[keyID] = nil }
    }

    /// Encrypts at most `payloadBytesMax` bytes; nil if there is no key for the member.
    package mutating func encrypt(_ payload: [UInt8], to node: NodeID) -> [UInt8]? {
        guard var state = sending[node] else { return nil }
        state.counter += 1
        sending[node] = state
        var writer = WireWriter(reserving: payload.count + 33)
        writer.u8(MembershipSpecification.version)
        writer.u64(state.keyID)
        writer.u64(state.counter)
        let ciphertext = ChaChaPoly.encrypt(
            payload, key: state.key, counter: state.counter, authenticating: writer.bytes)
        writer.append(ciphertext)
        return writer.bytes
    }

    package mutating func decrypt(
        _ datagram: [UInt8]
    ) throws(Refusal) -> (sender: NodeID, payload: [UInt8]) {
        let sizeMin =
            MembershipSpecification.headerByteCount + MembershipSpecification.tagByteCount
        guard (sizeMin...MembershipSpecification.datagramBytesMax).contains(datagram.count) else {
            throw .malformed
        }
        var reader = WireReader(datagram)
        guard (try? reader.u8()) == MembershipSpecification.version, let keyID = try? reader.u64(),
            let counter = try? reader.u64()
        else { throw .malformed }
        guard var state = receiving[keyID] else { throw .unknownKey }
        let header = Array(datagram.prefix(MembershipSpecification.headerByteCount))
        let ciphertext = Array(datagram.dropFirst(MembershipSpecification.headerByteCount))
        guard
            let payload = ChaChaPoly.decrypt(
                ciphertext, key: state.key, counter: counter, authenticating: header)
        else { throw .notAuthentic }
        guard Self.acceptOnce(counter, &state) else { throw .replayed }
        receiving[keyID] = state
        return (state.peer, payload)
    }

    mutating func decryptMessage(
        _ datagram: [UInt8]
    ) throws(Refusal) -> (sender: NodeID, message: ProbeMessage) {
        let (sender, payload) = try decrypt(datagram)
        do { return (sender, try ProbeMessage(decoding: payload)) } catch { throw .malformed }
    }

    private static func acceptOnce(_ counter: UInt64, _ state: inout Receiving) -> Bool {
        if counter > state.highest {
            let step = counter - state.highest
            state.seen = step < MembershipSpecification.replayWindow ? state.seen << step | 1 : 1
            state.highest = counter
            return true
        }
        let age = state.highest - counter
        guard age < MembershipSpecification.replayWindow, state.seen & (1 << age) == 0 else {
            return false
        }
        state.seen |= 1 << age
        return true
    }
}
