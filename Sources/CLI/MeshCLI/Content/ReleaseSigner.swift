// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient
import MeshContent
import MeshTrust

/// Signs new releases (versions) of a content channel.
///
/// A new release cancels lower-numbered ones that are still scheduled. To keep those, this type
/// reissues them with higher numbers.
struct ReleaseSigner {
    /// A scheduled release with a new number, ready to follow the release that displaced it.
    struct Reissue {
        let original: ReleaseNumber
        let signed: SignedRelease
    }

    let client: NodeClient
    let keys: KeyDirectory
    let root: RootDocument
    let delegation: PublisherDelegation
    let schedule: ChannelSchedule

    /// Signs a release, together with a rollback to the files of its predecessor.
    func sign(_ release: Release, after predecessor: Release?) throws -> SignedRelease {
        let signers = try keys.signingKeys("publish-\(delegation.channel)-\(delegation.epoch)-")
        let signed = SignedRelease(
            release, delegation: delegation, mesh: root.meshID, signers: signers,
            presignedRollback: predecessor.flatMap { rollback(from: release, to: $0) })
        do { _ = try SignedRelease(decoding: signed.encoded, root: root) } catch {
            throw Failure(
                "cannot sign for channel '\(delegation.channel)': \(error); copy its keys (publish-\(delegation.channel)-\(delegation.epoch)-*.key) into \(keys.path)"
            )
        }
        return signed
    }

    /// The release that a rollback of the new one restores.
    func predecessor(of release: Release) async throws -> Release? {
        guard let view = schedule.predecessor(of: release) else { return nil }
        return try await Publication.release(
            view.release, of: delegation.channel, client, root: root)
    }

    private func rollback(from release: Release, to old: Release) -> Release? {
        guard old.manifest != release.manifest else { return nil }
        // Installers refuse a rollback, because anybody could publish it.
        guard release.channel != UpgradeGate.channel else { return nil }
        var result = old
        result.rollbackOf = old.number.version
        result.number = ReleaseNumber(
            epoch: release.number.epoch, version: release.number.version + 1)
        result.audience = release.audience
        result.created = SigningClock.now
        result.message = "back to \(old.number)"
        // A rollback must not reveal scheduled files early.
        if old.activateAt <= schedule.now { result.activateAt = "" }
        result.stages = []
        return result
    }

    /// Signs scheduled releases again to follow a new one, and has the server reserve their files.
    /// Nothing is published yet, so a failure here changes nothing.
    func reissue(_ scheduled: [ReleaseView], after new: Release) async throws -> [Reissue] {
        var reissues: [Reissue] = []
        var previous = new
        for view in scheduled {
            var release = try await Publication.release(
                view.release, of: delegation.channel, client, root: root)
            guard view.isHere, let manifest = try await client.manifest("\(release.manifest)")
            else {
                throw Failure(
                    "cannot keep release \(release.number): its files are not on this server; publish through the server that it was published on"
                )
            }
            let original = release.number
            release.number = try keys.nextRelease(
                of: delegation.channel, delegation, after: previous.number)
            let signed = try sign(release, after: previous)
            _ = try await Publication.begin(client, signed: signed.encoded, manifest: manifest)
            reissues.append(Reissue(original: original, signed: signed))
            previous = release
        }
        return reissues
    }

    /// Publishes the reissued releases, once the release that displaced them is published.
    func publish(_ reissues: [Reissue]) async throws {
        for (index, reissue) in reissues.enumerated() {
            do {
                _ = try await client.commitPublication(reissue.signed.encoded)
            } catch {
                let lost = reissues[index...].map { "\($0.original)" }.joined(separator: ", ")
                let cause = Failure.message(of: error)
                throw Failure(
                    "the new release is published, but the scheduled \(lost) could not be kept: \(cause); check 'meshctl content list' and schedule the files again"
                )
            }
            let release = reissue.signed.release
            Console.report(
                "kept release \(reissue.original) as \(release.number), scheduled for \(release.activateAt); its files are unchanged"
            )
        }
    }
}
