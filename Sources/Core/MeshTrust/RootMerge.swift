// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
package import MeshCrypto

/// Detects and joins the two branches that concurrent key rotations create.
///
/// A merge abandons one branch, and replays its versions on top of the other. Their keys thus stay
/// known, and their own root keys prove to their servers that the operator has given them up.
extension RootDocument {
    /// How many versions, from the first, both documents have.
    package func commonVersionCount(with other: RootDocument) -> Int {
        zip(versions, other.versions).prefix { $0.body == $1.body }.count
    }

    /// Whether this document contains the newest version of `other`, or replays it.
    package func includes(_ other: RootDocument) -> Bool {
        if commonVersionCount(with: other) == other.versions.count { return true }
        let mark: Digest = Self.replayMark(other.shortHash)
        return versions.dropFirst(other.versions.count).contains {
            $0.link?.allowlist == mark && $0.rootKeys == other.current.rootKeys
                && $0.threshold == other.current.threshold
        }
    }

    /// Whether a peer's version, known only by its number and `shortHash`, is on another branch.
    package func diverges(fromVersion number: UInt32, shortHash: [UInt8]) -> Bool {
        guard let own = versions.first(where: { $0.number == number }) else { return false }
        let mark: Digest = Self.replayMark(shortHash)
        return self.shortHash(of: own) != shortHash
            && !versions.contains { $0.link?.allowlist == mark }
    }

    /// Returns a successor of both branches, which have their allowlists.
    ///
    /// It retires each key that either has retired, and retains what either retains.
    package func merging(
        _ abandoned: RootDocument, created: UInt64, signers: [SigningKey]
    ) throws(TrustError) -> RootDocument {
        var merged: RootDocument = self
        for version in abandoned.versions.dropFirst(commonVersionCount(with: abandoned)) {
            let fields = Fields(
                number: merged.version + 1, name: name, created: version.created,
                threshold: version.threshold, roots: version.rootKeys, enrol: version.enrolKeys,
                revoke: version.revokeKeys,
                link: merged.link(allowlist: Self.replayMark(shortHash(of: version))))
            merged = try merged.appending(fields, allowlist: Allowlist([]), signers: signers)
        }
        func surviving(_ role: (Version) -> [Bytes32]) -> [Bytes32] {
            let retired: [Bytes32] = [self, abandoned].flatMap {
                Set($0.versions.flatMap(role)).subtracting(role($0.current))
            }
            return Set(role(current) + role(abandoned.current)).subtracting(retired).sorted()
        }
        let keepsRoots: Bool = current.rootKeys.allSatisfy(surviving(\.rootKeys).contains)
        let roots: Version = keepsRoots ? current : abandoned.current
        let retained: [Digest] = Set(allowlist.entries + abandoned.allowlist.entries).sorted()
        return try merged.next(
            created: created, threshold: roots.threshold, roots: roots.rootKeys,
            enrol: surviving(\.enrolKeys), revoke: surviving(\.revokeKeys),
            allowlist: try Allowlist(decoding: retained.flatMap(\.array)), signers: signers)
    }

    /// Takes the place of the allowlist's hash in a replayed version. No list has the length of the
    /// hashed bytes, so a document that is cut off after such a version can never be adopted.
    private static func replayMark(_ shortHash: [UInt8]) -> Digest {
        Blake2b.hash(Array("MESH1 replay".utf8) + shortHash)
    }
}
