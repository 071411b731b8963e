// SPDX-License-Identifier: Apache-2.0

import MeshClient
import MeshCrypto
import MeshReplication
import MeshTrust

/// Checks that the operator's copy of the keys is up to date, before a command signs with it.
struct KeyCheck: Sendable {
    private let use: KeyUse
    private let folder: KeyDirectory
    private let root: RootDocument
    private let client: NodeClient

    /// Returns nil if there is nothing to compare.
    init?(_ command: any KeyedCommand) throws {
        try Sodium.start()
        // A command that turns out to need a missing or unreadable directory reports that itself.
        guard let use = command.keyUse,
            let folder = try? command.keys.unlockedFolder(for: command.connection)
        else { return nil }
        if use != .verification { folder.lock() }
        // The command also reports an unreadable root document.
        guard let root = try? folder.root() else { return nil }
        (self.use, self.folder, self.root) = (use, folder, root)
        client = try command.connection.client()
    }

    init(_ use: KeyUse, of folder: KeyDirectory, at client: NodeClient) throws {
        self.use = use
        self.folder = folder
        self.client = client
        root = try folder.root()
    }

    /// Throws if the command must not run, and warns of any other difference.
    func run() async throws {
        guard let view = try await servedRoot() else { return }
        let comparison = RootComparison(root, view)
        if let problem = comparison.problem(of: root, in: folder.path) {
            if let role = use.retiredKey(of: root, comparison) {
                throw Failure("\(problem). Its \(role.rawValue) key was retired; nothing was done")
            }
            guard use.tolerates(comparison) else { throw Failure("\(problem); nothing was done") }
            Console.warn(problem)
        }
        if use == .tickets { try checkSecret(against: view.secretEpoch) }
        if case .policy(let namespace) = use { try await advancePolicyClock(of: namespace) }
    }

    /// Returns nil if the server declines, as it does for a token without `_mesh:r`.
    private func servedRoot() async throws -> RootView? {
        do { return try await client.minimalRoot() } catch let problem as Problem
            where use != .rotation
        {
            // Warn only for tickets. The server checks other documents when they are submitted.
            if use == .tickets {
                Console.warn(
                    "cannot check whether \(folder.path) is outdated: \(problem.detail)")
            }
            return nil
        }
    }

    /// Checks the mesh secret that a ticket would carry, since links accept only recent ones.
    private func checkSecret(against served: UInt32) throws {
        let own: UInt32 = try folder.secrets(of: root).newest.epoch
        guard own < served else { return }
        let problem: String = SecretHistory.problem(in: folder.path, epoch: own, served: served)
        guard served - own < MeshSecrets.epochsMax else {
            throw Failure("\(problem). A server with that secret cannot link; nothing was done")
        }
        Console.warn(problem)
    }

    /// Dates the next policy after the current one, whose signer may have had a faster clock.
    private func advancePolicyClock(of namespace: String) async throws {
        guard let current = try await client.currentPolicy(of: namespace),
            (try? PolicyDocument(decoding: current.encoded, root: root)) != nil,
            current.isValid(under: root)
        else { return }
        try SigningClock(.policy, in: folder).advance(to: current.created)
    }
}
