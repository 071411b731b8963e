// SPDX-License-Identifier: Apache-2.0

/// Checks what operators may rely on in a rollout, from observations alone: what was published,
/// what each disk served, what probes returned, and what servers reported.
///
/// It imports nothing, so it shares no code with the state machine that it checks.
struct RolloutChecker {
    struct Publication {
        /// Identifies the files. A rollback has those of an earlier version.
        let files: Int
        /// The first minute, by a site's own clock, in which it may be served.
        let minute: Int
        /// The stage of each site that is not in stage 0.
        let stages: [String: Int]
        let stageCount: Int
        let holdSeconds: Double
    }

    private struct Server {
        let site: String
        let hasProbe: Bool
        var serving: Int?
        var highestServed = 0
        /// When each version first passed its probe, or was served where there is no probe.
        var passed: [Int: Double] = [:]
        /// Failed probes of each version.
        var failures: [Int: Int] = [:]
        /// The highest version that the server has reported as healthy.
        var confirmed = 0
        var reportedActive: Int?

        func hasRejected(_ version: Int) -> Bool { failures[version, default: 0] >= 5 }
    }

    private(set) var violation: String?
    private var publications: [Int: Publication] = [:]
    private var servers: [String: Server] = [:]
    /// When each stage of each version opened.
    private var opened: [Int: [Int: Double]] = [:]
    private var halted: Set<Int> = []

    private mutating func require(_ condition: Bool, _ message: @autoclosure () -> String) {
        if !condition, violation == nil { violation = message() }
    }

    private func wasOpened(_ version: Int, for site: String) -> Bool {
        guard let stage = publications[version]?.stages[site], stage > 0 else { return true }
        return opened[version]?[stage] != nil
    }

    private func members(of stage: Int, in publication: Publication) -> [String] {
        servers.filter { publication.stages[$0.value.site, default: 0] == stage }.keys.sorted()
    }

    // MARK: Safety

    mutating func joined(_ name: String, site: String, hasProbe: Bool) {
        servers[name] = Server(site: site, hasProbe: hasProbe)
    }

    mutating func published(_ version: Int, _ publication: Publication, at seconds: Double = 0) {
        publications[version] = publication
        opened[version] = opened[version] ?? [0: seconds]
    }

    /// Records that a server has switched to another version.
    mutating func served(_ name: String, _ version: Int, minute: Int, at seconds: Double) {
        guard var server = servers[name], let publication = publications[version] else {
            return require(false, "\(name) serves \(version), which was never published")
        }
        if let current = server.serving, version <= server.highestServed {
            require(
                server.hasRejected(current),
                "\(name) went back from \(current) to \(version) without five failed probes")
            require(
                server.passed[version] != nil && version < current,
                "\(name) went back to \(version), which never passed a probe there")
            require(
                version >= server.confirmed,
                "\(name) went back to \(version), past the healthy \(server.confirmed)")
        } else {
            require(minute >= publication.minute, "\(name) serves \(version) before its time")
            require(
                wasOpened(version, for: server.site), "\(name) serves \(version) before its stage")
        }
        server.serving = version
        server.highestServed = max(server.highestServed, version)
        if !server.hasProbe { server.passed[version] = seconds }
        servers[name] = server
    }

    /// Checks that a disk stores and serves the files of its active version.
    mutating func checkDisk(_ name: String, servedFiles: Int?, stored: Set<Int>) {
        guard let version = servers[name]?.serving else { return }
        let expected = publications[version]?.files
        require(servedFiles == expected, "\(name) serves the wrong files for \(version)")
        require(
            servedFiles.map(stored.contains) == true, "\(name) lacks the files of \(version)")
    }

    /// Records the result of a health probe that started while the version was served.
    mutating func probed(_ name: String, _ version: Int, passed: Bool, at seconds: Double) {
        guard var server = servers[name], server.serving == version else { return }
        if !passed {
            server.failures[version, default: 0] += 1
        } else if server.passed[version] == nil {
            server.passed[version] = seconds
        }
        servers[name] = server
    }

    mutating func reported(_ name: String, active: Int?, isHealthy: Bool) {
        guard var server = servers[name] else { return }
        require(active == server.serving, "\(name) reports a version that it does not serve")
        if isHealthy, let active {
            require(server.passed[active] != nil, "\(name) reports \(active) before its probe")
            server.confirmed = max(server.confirmed, active)
        }
        server.reportedActive = active
        servers[name] = server
    }

    mutating func stageOpened(_ stage: Int, of version: Int, at seconds: Double) {
        guard let publication = publications[version], opened[version]?[stage] == nil else {
            return
        }
        opened[version, default: [:]][stage] = seconds
        let previousOpened: Double = opened[version]?[stage - 1] ?? .infinity
        require(
            seconds - previousOpened >= publication.holdSeconds,
            "stage \(stage) of \(version) opened before the previous one had lasted the hold time")
        for name in members(of: stage - 1, in: publication) {
            let since = servers[name]?.passed[version] ?? .infinity
            require(
                seconds - since >= publication.holdSeconds,
                "stage \(stage) of \(version) opened before \(name) was healthy for the hold time")
        }
    }

    mutating func rolloutHalted(_ version: Int) {
        halted.insert(version)
        let isRejected = servers.values.contains { $0.hasRejected(version) }
        require(isRejected, "\(version) was halted, though no server rejected it")
    }

    // MARK: Liveness

    /// Checks one server once the faults have ended and every record has had time to arrive.
    mutating func checkSettled(_ name: String, minute: Int, stored: Set<Int>) {
        guard let server = servers[name] else { return }
        let open = publications.filter { version, publication in
            let isFirstStage = publication.stages[server.site, default: 0] == 0
            return isFirstStage
                || (wasOpened(version, for: server.site) && !halted.contains(version))
        }
        let due = open.filter { $0.value.minute <= minute }.keys.max() ?? 0
        require(server.highestServed >= due, "\(name) never activated \(due)")
        if let current = server.serving, server.passed[current] == nil {
            require(server.hasRejected(current), "\(name) never finished probing \(current)")
            require(server.confirmed == 0, "\(name) still serves the rejected \(current)")
        }
        require(server.reportedActive == server.serving, "the last report of \(name) is stale")
        for (version, publication) in open.sorted(by: { $0.key < $1.key })
        where publication.minute > minute && version > server.highestServed {
            let isReplaced = open.contains {
                $0.key > version && $0.value.minute <= publication.minute
            }
            require(
                isReplaced || stored.contains(publication.files),
                "\(name) did not download the scheduled \(version) in advance")
        }
    }

    /// Checks at the same point that the current release is not waiting for a stage.
    mutating func checkStages(minute: Int) {
        guard let version = publications.filter({ $0.value.minute <= minute }).keys.max(),
            let publication = publications[version], !halted.contains(version),
            let stage = (1..<max(1, publication.stageCount)).first(where: {
                opened[version]?[$0] == nil
            })
        else { return }
        require(false, "stage \(stage) of \(version) neither opened nor was halted")
    }
}
