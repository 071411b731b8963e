// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient
import MeshCore
import MeshCrypto
import MeshTrust

struct KeysMerge: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "merge", abstract: "Rejoin a mesh that two key rotations have split.",
        discussion: """
            Use the key directory of one rotation and a server that has the other. The servers of \
            both accept the merged root document. It retires every key that either rotation \
            retired, and keeps every document that either kept. The directory must hold the root \
            keys of both. If only one rotation replaced those, use the directory of the other.

            Example:
              meshctl keys merge --keys ./copy
            """)

    @OptionGroup var keys: KeysOption
    @Option(repeating: "the mesh's name") var consent: Consent
    @OptionGroup var connection: Connection

    func run() async throws {
        let folder: KeyDirectory = try keys.folder(for: connection)
        let client: NodeClient = try connection.client()
        let own: RootDocument = try folder.root()
        let comparison = RootComparison(own, try await client.root())
        guard case .split(let served) = comparison else {
            if let problem = comparison.problem(of: own, in: folder.path) {
                throw Failure("\(problem); nothing was done")
            }
            return Console.report(
                "the server has the root document of \(folder.path); nothing was signed")
        }
        guard served.hasAllowlist else {
            throw Failure(
                "the server lacks the retained signatures of its root document; use another server")
        }
        let signers: [SigningKey] = try folder.signingKeys("root-")
        guard own.trustsSigners(of: served, holding: signers) else {
            throw Failure(
                "the server's branch is signed by root keys that \(folder.path) has retired or lacks, so a thief may have made it; nothing was done. If it is yours, merge from a key directory that holds the root keys of both branches, and has not retired those of the server"
            )
        }
        let (kept, abandoned) = served.canReplay(own) ? (served, own) : (own, served)
        guard kept.canReplay(abandoned) else {
            throw Failure(
                "a merge would restore retired root keys; nothing was done. Replace the servers of one branch"
            )
        }
        let merged: RootDocument
        do {
            merged = try kept.merging(abandoned, created: SigningClock.now, signers: signers)
        } catch TrustError.badThreshold {
            throw Failure(
                "\(folder.path) lacks root keys of one branch; copy them there as root-*.key, without overwriting any"
            )
        }
        showRotations(of: served, missingFrom: own, at: "the server")
        showRotations(of: own, missingFrom: served, at: folder.path)
        try consent.require(
            ["a document that only one branch has excluded becomes valid again"], naming: own.name)
        try folder.write(merged)
        try await client.install(merged, within: connection.timeout)
        Console.report("in every copy of the key directory, run: meshctl keys refresh")
    }

    private func showRotations(
        of root: RootDocument, missingFrom other: RootDocument, at place: String
    ) {
        let branch = root.versions.dropFirst(root.commonVersionCount(with: other) - 1)
        for (old, new) in zip(branch, branch.dropFirst()) {
            let roles: [String?] = [
                old.rootKeys == new.rootKeys ? nil : "root",
                old.enrolKeys == new.enrolKeys ? nil : "enrol",
                old.revokeKeys == new.revokeKeys ? nil : "revoke",
            ]
            Console.line(
                "\(place): version \(new.number), \(Console.date(new.created)), rotated \(roles.compactMap { $0 }.joined(separator: ", "))"
            )
        }
    }
}

extension RootDocument {
    private var retiredRootKeys: Set<Bytes32> {
        Set(versions.flatMap(\.rootKeys)).subtracting(current.rootKeys)
    }

    /// Whether the operator's root keys, without the retired ones, have signed the other branch.
    /// A thief of retired keys can still branch off at a version that lists them.
    fileprivate func trustsSigners(of other: RootDocument, holding keys: [SigningKey]) -> Bool {
        let trusted: Set<Bytes32> = Set(current.rootKeys + keys.map(\.publicKey.id))
            .subtracting(retiredRootKeys)
        let signers: [Bytes32] = other.current.signatures.map {
            other.current.rootKeys[Int($0.index)]
        }
        return trusted.intersection(signers).count >= Int(current.threshold)
    }

    /// Whether the other branch lists no root key that this one has retired. Such keys could sign
    /// a successor of the replayed version, which the servers of this branch would accept.
    fileprivate func canReplay(_ other: RootDocument) -> Bool {
        retiredRootKeys.isDisjoint(
            with: other.versions.dropFirst(commonVersionCount(with: other)).flatMap(\.rootKeys))
    }
}
