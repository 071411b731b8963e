// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshTrust

/// Gives a server new keys, and waits for the restart that applies them.
extension NodeClient {
    /// Submits a root document, and waits until the server uses it.
    func install(_ root: RootDocument, within seconds: Int) async throws {
        let response = try await minimalRoot(submitting: root.bundle)
        try await wait(
            "the server accepted version \(root.version)", seconds: seconds,
            reachesStandby: response.reachesStandby == true
        ) {
            if case .split(let served) = RootComparison(root, $0) {
                throw Failure(RootComparison.splitProblem(root, served))
            }
            return $0.version >= root.version && ($0.isWhole || !root.hasAllowlist)
        }
        Console.report(
            response.isNew == true
                ? "the server now has version \(root.version) of the root document and will replicate it to its peers"
                : "the server already has version \(root.version)"
        )
    }

    /// Waits for the server to restart, and returns the document that it took instead of `next`.
    func rival(of next: RootDocument, within seconds: Int) async throws -> RootDocument? {
        try await wait(
            "the server was sent version \(next.version)", seconds: seconds, reachesStandby: false
        ) {
            $0.version >= next.version
        }
        guard case .split(let served) = RootComparison(next, try await root()), served.hasAllowlist,
            served.commonVersionCount(with: next) == next.versions.count - 1
        else { return nil }
        return served
    }

    /// Sends the changes of the secret that the server lacks, and waits until it uses each.
    ///
    /// - Returns: the changes that the server accepted as new.
    @discardableResult
    func install(_ secrets: MeshSecrets, within seconds: Int) async throws -> [SecretDocument] {
        var epoch: UInt32 = try await minimalRoot().secretEpoch
        var accepted: [SecretDocument] = []
        for change in secrets.changes where change.secret.epoch > epoch {
            let next: UInt32 = change.secret.epoch
            // A server that has a change from a peer reports the old epoch until it restarts.
            let response: SecretView = try await submit(secret: change.encoded)
            if response.isNew {
                try await wait(
                    "the server accepted the secret of epoch \(next)", seconds: seconds,
                    reachesStandby: response.reachesStandby == true
                ) {
                    $0.secretEpoch >= next
                }
                accepted.append(change)
            } else if next - epoch > 1 {
                throw Failure(
                    "the server is at secret epoch \(epoch) and did not accept epoch \(next), because the key directory lacks those in between; run 'meshctl keys refresh' on the host of a server that has them, or replace this server"
                )
            }
            epoch = next
        }
        Console.report(
            accepted.isEmpty
                ? "the server already has the secret of epoch \(epoch)"
                : "the server now has the secret of epoch \(epoch) and will replicate it to its peers"
        )
        return accepted
    }

    /// Polls a restarting server until it uses what it has accepted.
    ///
    /// A standby may take over during the restart. This host then becomes the standby and opens no
    /// port, so it must suffice that the change is in the shared database (`reachesStandby`).
    private func wait(
        _ done: String, seconds: Int, reachesStandby: Bool, _ isApplied: (RootView) throws -> Bool
    ) async throws {
        let deadline: ContinuousClock.Instant = .now + .seconds(seconds)
        var view: RootView?
        while ContinuousClock.now < deadline {
            try await Task.sleep(for: .milliseconds(200))
            view = try? await minimalRoot()
            if let view, try isApplied(view) { return }
        }
        guard reachesStandby, view == nil else {
            throw Failure("\(done) but has not confirmed that it is in use; check the server's log")
        }
        Console.warn(
            "\(done) and stored it in PostgreSQL, so it applies on whichever host holds the lease. This host no longer responds, as after a takeover; check with 'meshctl keys status' on the standby's host"
        )
    }
}
