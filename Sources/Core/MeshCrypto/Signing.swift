// SPDX-License-Identifier: Apache-2.0

internal import CSodium
package import MeshCore

/// The purpose of a signature. Its label prefixes the signed bytes (domain separation), so a
/// signature made for one purpose is never valid for another.
package enum SigningContext: String, CaseIterable, Sendable {
    case root = "MESH1 root"
    case ticket = "MESH1 ticket"
    case certificate = "MESH1 nodecert"
    case record = "MESH1 record"
    case commit = "MESH1 commit"
    case link = "MESH1 link"
    case presence = "MESH1 presence"
    /// A member's statement of whether it can reach a member of another site.
    case vouch = "MESH1 vouch"
    case report = "MESH1 report"
    /// A delegation of the right to publish content.
    case charter = "MESH1 charter"
    case release = "MESH1 release"
    case revocation = "MESH1 revoke"
    /// Used for the hash that identifies a namespace's policy.
    case policy = "MESH1 policy"
    /// An operator's definition of a namespace.
    case definition = "MESH1 define"
    case secret = "MESH1 secret"
    case fleet = "MESH1 fleet"
    case approval = "MESH1 approve"
    /// An acknowledgement that a replica has stored a log.
    case holding = "MESH1 holding"
    /// A replica's reply to a barrier's probe.
    case barrier = "MESH1 barrier"
    case erasure = "MESH1 erase"
    case erasedKey = "MESH1 erased key"
    /// A central server's signature of a token's revocation.
    case endorsement = "MESH1 endorse"
    /// A server's signature of a delegated API token.
    case delegation = "MESH1 delegate"
    /// A server's signature of a bundle that it writes, up to one of its parts.
    case bundle = "MESH1 bundle"
    /// An operator's order that a server hands over its records and leaves the mesh.
    case departure = "MESH1 leave"

    package var label: [UInt8] {
        var label = [UInt8](repeating: 0, count: 32)
        _ = label.withUnsafeMutableBufferPointer { $0.update(fromContentsOf: rawValue.utf8) }
        return label
    }

    /// The bytes to sign or hash: the label, the mesh ID, the body's length and the body.
    package func message(mesh: MeshID, body: [UInt8]) -> [UInt8] {
        var writer = WireWriter(reserving: 72 + body.count)
        writer.append(label)
        writer.append(mesh)
        writer.u64(UInt64(body.count))
        writer.append(body)
        return writer.bytes
    }

    /// The hash of `message(mesh:body:)`. A short message is assembled on the stack.
    package func hash(mesh: MeshID, body: [UInt8]) -> Digest {
        let count: Int = 72 + body.count
        var name: String = rawValue
        return withUnsafeTemporaryAllocation(of: UInt8.self, capacity: count) { buffer in
            let raw = UnsafeMutableRawBufferPointer(buffer)
            raw.storeBytes(of: Bytes32.zero, as: Bytes32.self)
            name.withUTF8 { raw.copyMemory(from: UnsafeRawBufferPointer($0)) }
            raw.storeBytes(of: mesh.bytes, toByteOffset: 32, as: Bytes32.self)
            raw.storeBytes(of: UInt64(body.count).littleEndian, toByteOffset: 64, as: UInt64.self)
            body.withUnsafeBytes {
                UnsafeMutableRawBufferPointer(rebasing: raw[72...]).copyMemory(from: $0)
            }
            return Digest(filling: {
                crypto_generichash($0, 32, buffer.baseAddress, UInt64(count), nil, 0)
            })
        }
    }
}

/// A detached Ed25519 signature, 64 bytes.
package struct Signature: Hashable, Sendable {
    package static let byteCount = 64

    /// R, then S.
    package let bytes: [UInt8]

    package init?(_ bytes: [UInt8]) {
        guard bytes.count == Self.byteCount else { return nil }
        self.bytes = bytes
    }
}

/// An Ed25519 public key.
package struct VerifyingKey: Hashable, Sendable {
    package let id: Bytes32

    /// Does not validate the key; see `isValid`.
    package init(_ id: Bytes32) { self.id = id }

    /// A node's ID is its public key.
    package init(_ node: NodeID) { id = node.bytes }

    package var node: NodeID { NodeID(id) }

    /// Whether the key is a canonical point of the prime-order group. Check it once, on input.
    package var isValid: Bool { Sodium.isValidPoint(id.array) }

    /// Verifies strictly, so that two nodes never disagree about a signature: R must be a valid
    /// point of the prime-order group, and the cofactorless equation must hold.
    ///
    /// The key must have passed `isValid`. A libsodium that compares R byte by byte then enforces
    /// the rule itself. Other versions need an explicit check of R, which doubles the cost.
    package func verify(_ signature: Signature, over message: [UInt8]) -> Bool {
        guard Sodium.comparesR || Sodium.isValidPoint(Array(signature.bytes.prefix(32))) else {
            return false
        }
        return accepts(signature, over: message)
    }

    /// libsodium's result, without the extra check of R.
    func accepts(_ signature: Signature, over message: [UInt8]) -> Bool {
        crypto_sign_verify_detached(
            signature.bytes, message, UInt64(message.count), id.array) == 0
    }
}

/// An Ed25519 key pair. It has no description, so that it cannot reach a log.
package struct SigningKey: Sendable {
    package let publicKey: VerifyingKey
    private let secret: LockedBytes

    /// Derives the key pair from `seed`.
    ///
    /// - Parameter isGuarded: whether to keep the secret in locked memory, as a server does.
    package init(seed: Bytes32, isGuarded: Bool = false) {
        var publicBytes = [UInt8](repeating: 0, count: 32)
        secret = LockedBytes(count: Int(crypto_sign_SECRETKEYBYTES), isGuarded: isGuarded) {
            pointer in
            crypto_sign_seed_keypair(&publicBytes, pointer, seed.array)
        }
        publicKey = VerifyingKey(Bytes32(filling: { $0.update(from: publicBytes, count: 32) }))
    }

    /// The seed of the key pair, which is what a key file stores.
    package var seed: Bytes32 {
        Bytes32(filling: { pointer in
            secret.withBytes { _ = crypto_sign_ed25519_sk_to_seed(pointer, $0) }
        })
    }

    /// Signs raw bytes, without a `SigningContext`.
    package func sign(_ message: [UInt8]) -> Signature {
        var bytes = [UInt8](repeating: 0, count: Signature.byteCount)
        secret.withBytes {
            _ = crypto_sign_detached(&bytes, nil, message, UInt64(message.count), $0)
        }
        guard let signature = Signature(bytes) else {
            preconditionFailure("a signature has 64 bytes")
        }
        return signature
    }

    package func sign(_ body: [UInt8], for context: SigningContext, in mesh: MeshID) -> Signature {
        sign(context.message(mesh: mesh, body: body))
    }
}

extension VerifyingKey {
    package func verify(
        _ signature: Signature, of body: [UInt8], for context: SigningContext, in mesh: MeshID
    ) -> Bool {
        verify(signature, over: context.message(mesh: mesh, body: body))
    }
}

extension WireReader {
    package mutating func signature() throws(WireError) -> Signature {
        guard let signature = Signature(try take(Signature.byteCount)) else {
            throw .invalid("signature")
        }
        return signature
    }
}
