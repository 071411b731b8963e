// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshAPI
import MeshClient
import MeshContent
import MeshIdentity
import MeshTrust

/// One run of `holdfast-upgrade.service`, as root. It performs the steps of an `Installation`.
struct Installer {
    private static let turnRequestsMax: Int = 30

    private let server: InstalledServer = InstalledServer()

    private var now: Double { Date().timeIntervalSince1970 }

    func run() async throws {
        let last: Installation? = try InstallerDirectory.load()
        if var interrupted = last, interrupted.phase.changesHost {
            interrupted.resume()
            return try await changeHost(&interrupted, isResumed: true)
        }
        try InstallerDirectory.tidy(for: last)
        let release: Release? = try await offeredRelease(after: last)
        let wasHalted: Bool = try await server.report(last).isHalted == true
        guard let release else { return }
        var installation = Installation(release, after: last, wasHalted: wasHalted)
        if let last, last.release == installation.release { installation = last }
        if installation.isFinished { return try await undo(installation, isHalted: wasHalted) }
        do {
            try await prepare(release, &installation)
        } catch let error where !(error is ClientError) {
            installation.block(because: Failure.message(of: error), at: now)
        }
        guard installation.phase.changesHost else { return try await conclude(installation) }
        try await changeHost(&installation, isResumed: false)
    }

    private func offeredRelease(after last: Installation?) async throws -> Release? {
        let offer: UpgradeOffer = try await server.checkIn()
        do {
            let root: RootDocument = try await server.root(upTo: offer.rootVersion)
            guard let number = offer.release else { return nil }
            let bytes: [UInt8]? = try await server.request {
                try await $0.release(number, of: UpgradeGate.channel)
            }
            return try bytes.map { try Installation.verify($0, root: root, after: last) }
        } catch let error where last?.isFinished == true && last?.release == offer.release {
            try await server.report(last)
            throw error
        } catch {
            // This is not saved, because a forged number would outrank the genuine releases.
            try await server.checkIn(
                .blocked, of: offer.release, reason: Failure.message(of: error))
            throw error
        }
    }

    /// Does everything that leaves the installed package as it is.
    private func prepare(_ release: Release, _ installation: inout Installation) async throws {
        guard let current = try DebianPackage.installed() else {
            throw Failure("the package is not completely installed; run 'dpkg --audit' on it")
        }
        guard current.version != installation.version else { return installation.skip() }
        guard
            try current.isOlder(than: installation.version)
                || installation.takesBack(current.version)
        else {
            throw Failure(
                "it keeps the newer \(current.version), which no release gave it; publish that version, or install \(installation.version) by hand"
            )
        }
        if installation.needsPreparing(at: now) {
            try InstallerDirectory.save(installation)
            let file: String = InstallerDirectory.newPackage
            let bytes: [UInt8] = try await server.request {
                try await $0.verifiedFile(current.fileName, of: release)
            }
            try DataDirectory.write(bytes, to: file, mode: 0o644)
            let new = try DebianPackage(file: file)
            guard new.fileName == current.fileName, new.version == installation.version else {
                throw Failure("the release has another package; use 'meshctl upgrade publish'")
            }
            try PackageManager.fetchDependencies(of: file)
            installation.wait()
            try InstallerDirectory.save(installation)
        }
        guard installation.phase == .prepared, try await server.report(installation).isDue else {
            return
        }
        if let reason = try await server.obstacle(to: installation) {
            return installation.wait(because: reason)
        }
        do {
            if try await takeTurn(for: &installation) {
                try InstallerDirectory.keepPrevious(current)
                return installation.begin(
                    replacing: current.version, reachesCentre: try await server.reachesCentre(),
                    issues: try await server.issues())
            }
        } catch {
            try await endTurn()
            throw error
        }
        try await endTurn()
    }

    private func takeTurn(for installation: inout Installation) async throws -> Bool {
        for _ in 0..<Self.turnRequestsMax {
            let turn: TurnView = try await server.request {
                try await $0.requestTurn()
            }
            installation.wait(because: turn.reason ?? "")
            // The server that had the turn before may have failed meanwhile.
            guard try await server.report(installation).isDue else { return false }
            if turn.granted { return true }
            try await Task.sleep(for: .seconds(2))
        }
        return false
    }

    /// The clients are already failing, so this waits for the site's turn but not for `hours`.
    private func undo(_ installed: Installation, isHalted: Bool) async throws {
        let issues: Set<String> = try await server.issues()
        let lockout: String? = try await server.locksOutLocalProgram() ? LoopbackWatch.failure : nil
        guard
            var restoration = installed.undoing(
                isHalted: isHalted, issues: issues, explanation: lockout),
            try InstallerDirectory.canUndo(installed)
        else { return }
        for _ in 0..<Self.turnRequestsMax {
            let turn: TurnView = try await server.request { try await $0.requestTurn() }
            if turn.granted { return try await changeHost(&restoration, isResumed: false) }
            try await Task.sleep(for: .seconds(2))
        }
        try await endTurn()
    }

    private func endTurn() async throws {
        try await server.request { try await $0.endTurn() }
    }

    private func changeHost(_ installation: inout Installation, isResumed: Bool) async throws {
        while installation.phase.changesHost {
            let phase: Installation.Phase = installation.phase
            try InstallerDirectory.save(installation)
            // The server may be down, and gets the report again once it responds.
            _ = try? await server.report(installation)
            installation.finishStep(try await step(installation, isResumed: isResumed), at: now)
            if installation.phase == phase {
                throw Failure("\(phase) failed; the next run retries")
            }
        }
        try await conclude(installation)
        try await endTurn()
    }

    private func step(
        _ installation: Installation, isResumed: Bool
    ) async throws -> Installation.Outcome {
        let isRestoring: Bool = installation.phase == .restoring
        let file: String =
            isRestoring ? InstallerDirectory.previousPackage : InstallerDirectory.newPackage
        var failure: String?
        if isResumed || installation.phase != .installing {
            failure = try PackageManager.force(file)
        }
        if installation.phase == .installing { failure = try PackageManager.install(file) }
        let found: String? = try DebianPackage.installed()?.version
        guard found == (isRestoring ? installation.previousVersion : installation.version) else {
            let cause: String = failure ?? "dpkg did not install it"
            return found == nil ? .broken(cause) : .untouched(cause)
        }
        // The next upgrade depends on this package's installer.
        let check: [String] = ["meshctl", "upgrade", "install", "--help"]
        if let cause = try HostCommand.attempt(check, seconds: 60) { return .broken(cause) }
        return try await server.restart(for: installation)
    }

    /// The report comes first, because a full disk must not hide it.
    private func conclude(_ installation: Installation) async throws {
        // If the server is down, the next run repeats the report.
        _ = try? await server.report(installation)
        try InstallerDirectory.save(installation)
        try InstallerDirectory.tidy(for: installation)
    }
}
