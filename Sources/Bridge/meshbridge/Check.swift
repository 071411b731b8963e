// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshBasics
import MeshBridgeCore
import MeshClient
import MeshProcess

struct Check: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Check the configuration, the token and the connection to every target.",
        discussion: "It leaves no change behind, and is safe while the bridge is running.")

    @OptionGroup var file: ConfigurationOption
    @Flag(help: "Check only the configuration file.") var offline = false

    func run() async throws {
        let settings = try file.settings()
        Log.print("ok      \(file.config)", to: .output)
        for source in settings.sources {
            Self.warn("source \(source.name)", source.mapping.constantKeyWarning)
        }
        if offline { return }
        var identity = BridgeIdentity(meshID: "", site: "", bridge: settings.name)
        var session: MeshSession?
        var hasNamespace: Bool = false
        var meshFailures: [any Error] = []
        do {
            let mesh = try MeshSession(settings)
            identity = try await mesh.identify()
            if let own = try await mesh.policy(of: mesh.namespace) {
                hasNamespace = true
                Self.warn("mesh", try SiteReadiness.check(own: own))
            }
            try await Self.checkAccess(settings, mesh)
            session = mesh
        } catch {
            meshFailures.append(error)
        }
        var results: [Bool] = [Self.report("mesh", meshFailures)]
        if let session {
            await Self.warnOfTypos(in: settings, TypoSearch(mesh: session, ownSite: identity.site))
        }
        for sink in settings.sinks {
            let target = makeSink(sink, identity: identity)
            var failures: [any Error] = []
            do { try await target.check() } catch { failures.append(error) }
            results.append(Self.report("sink \(sink.name)", failures))
        }
        results += await Self.check(settings.sources, identity: identity, mesh: session)
        if let failure = meshFailures.first {
            Self.printSetup(settings, after: failure, hasNamespace: hasNamespace)
        }
        if results.contains(false) { throw ExitCode.failure }
    }

    private static func check(
        _ sources: [SourceSettings], identity: BridgeIdentity, mesh: MeshSession?
    ) async -> [Bool] {
        // The names of the bridge's slots depend on the mesh.
        if mesh != nil {
            let survey = SlotSurvey(sources)
            for report in await survey.run(identity: identity, toleratesOtherBridges: false) {
                for text in report.warnings + report.failures {
                    warn("source \(report.source)", text)
                }
            }
        }
        let audit = await PostgresCheck().run(
            sources, identity: identity, isIdentified: mesh != nil)
        var results: [Bool] = []
        for source in sources {
            let name: String = "source \(source.name)"
            warn(name, audit.warnings[source.name])
            var failures: [any Error] = []
            do {
                if let mesh { try await checkAck(of: source, mesh) }
                if let mesh { try await check(source.mapping, mesh) }
                try await makeSource(source, identity: identity, mesh: mesh, monitor: nil).check()
            } catch {
                failures.append(error)
            }
            if let failure = audit.failures[source.name] { failures.append(failure) }
            results.append(report(name, failures))
        }
        return results
    }

    /// Prints the outcome, and returns whether it is a success.
    private static func report(_ name: String, _ failures: [any Error]) -> Bool {
        if failures.isEmpty { Log.print("ok      \(name)", to: .output) }
        for failure in failures {
            if let unmet = failure as? UnmetRequirements {
                Log.print("failed  \(name): the database is not prepared:", to: .output)
                for line in unmet.script { Log.print("  \(line)", to: .output) }
            } else {
                Log.print("failed  \(name): \(describe(failure))", to: .output)
            }
        }
        return failures.isEmpty
    }

    private static func warn(_ name: String, _ warning: String?) {
        if let warning { Log.print("warning \(name): \(warning)", to: .output) }
    }

    private static func warnOfTypos(in settings: BridgeSettings, _ search: TypoSearch) async {
        for sink in settings.sinks {
            warn("sink \(sink.name)", await search.warning(aboutSites: sink.filter.sites))
            warn("sink \(sink.name)", await search.warning(aboutColumnsOf: sink))
        }
        for source in settings.sources {
            guard let site = source.mapping.site?.constant else { continue }
            warn("source \(source.name)", await search.warning(aboutSites: [site]))
        }
    }

    private static func checkAck(of source: SourceSettings, _ mesh: MeshSession) async throws {
        var ack = source.ack
        if ack == nil, let name = source.mapping.namespace.constant {
            ack = try await mesh.policy(of: name)?.ack
        }
        guard let ack else { return }
        let site = try await mesh.site.ask { client in
            let status = try await client.status()
            let peers = try await client.peers().peers.filter { $0.site == status.site }
            return SiteReadiness(
                servers: peers.map(\.state), reachesCentre: status.centreReachable != false)
        }
        warn("source \(source.name)", try site.check(ack: ack))
    }

    private static func checkAccess(_ settings: BridgeSettings, _ mesh: MeshSession) async throws {
        try await mesh.require(
            settings.sinks.flatMap(\.filter.namespaces)
                + settings.sources.compactMap(\.mapping.namespace.constant))
        let status = ConnectorKeys(bridge: settings.name, connector: "check").status
        let addresses =
            [(settings.mesh.namespace, nil, status)] + settings.sources.compactMap(\.mapping.sample)
        for (namespace, site, key) in addresses {
            do {
                try await mesh.probeWrite(key, in: namespace, site: site)
            } catch let problem as Problem where problem.refusesRequest && problem.status != 403 {}
        }
    }

    /// Finds the mistakes that would turn every message into a dead letter.
    private static func check(_ mapping: Mapping, _ mesh: MeshSession) async throws {
        guard let name = mapping.namespace.constant, let policy = try await mesh.policy(of: name)
        else { return }
        try mapping.check(policy)
    }

    /// Prints the commands that can remedy a failure. None helps against a server that is down.
    private static func printSetup(
        _ settings: BridgeSettings, after failure: any Error, hasNamespace: Bool
    ) {
        let status: Int? = (failure as? Problem)?.status
        let isOwn: Bool = failure is BridgeError || failure is SecretText.Unusable
        guard isOwn || status == 401 || status == 403 else { return }
        let grants = settings.grants.map { "--allow \($0)" }.joined(separator: " ")
        var lines: [String] = [""]
        // Without a token that may read the namespace, the bridge cannot tell whether it exists.
        if isOwn, !hasNamespace {
            lines += [
                "Unless the bridge's own namespace exists, create it at the centre:",
                "  meshctl namespace create \(settings.mesh.namespace) --audience site --writers any --merge register",
            ]
        }
        lines += [
            "The bridge needs a token of its site with these grants:",
            "  meshctl token create --name \(settings.name) \(grants) --out \(settings.mesh.tokenFile ?? "bridge.token")",
        ]
        for line in lines { Log.print(line, to: .output) }
    }
}
