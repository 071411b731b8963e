// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshEngine
internal import MeshHealth
internal import MeshReplication
internal import MeshStore
internal import MeshTrust

/// Serves `meshctl why`: diagnoses a server, scope, namespace, address or connector by its name.
struct DiagnosisService {
    let store: StoreReader
    let health: HealthSnapshot

    private var diagnosis: Diagnosis { Diagnosis(health.assessment) }

    func why(_ subject: String) throws -> WhyView {
        if subject.contains("@") {
            let scope: Scope = try FleetService.scope(subject)
            return WhyView(
                scope.description, diagnosis.includingIncidents(after: try cause(in: scope)))
        }
        if let server = try server(named: subject) { return try why(server) }
        if let address = health.fleet.addresses.first(where: { $0.address == subject }) {
            return WhyView(subject, diagnosis.address(address), addresses: [AddressView(address)])
        }
        if let policy = try store.policies.current(of: subject) {
            let scope = policy.scope(of: subject, site: store.defaultSite)
            let isEverySite =
                scope.siteName != nil && store.fleetConfig.certificate.ticket.isCentral
            let first = try isEverySite ? diagnosis.everySite(of: subject) : cause(in: scope)
            return WhyView(
                isEverySite ? subject : scope.description,
                diagnosis.includingSinks(
                    of: subject, after: diagnosis.includingIncidents(after: first)))
        }
        for name in [subject, "\(store.defaultSite)/\(subject)"] {
            if let cause = diagnosis.connector(name) { return WhyView(name, cause) }
        }
        if health.fleet.servers.contains(where: { $0.facts.status.site == subject }) {
            throw MeshError(.notFound, "'\(subject)' is a site (run: meshctl sites \(subject))")
        }
        if !store.accessScopes.hasAllPolicies, let reason = store.repairs.firstFillReason() {
            throw MeshError(.notFilled, "'\(subject)' is not known here yet: \(reason)")
        }
        throw MeshError(
            .notFound,
            "'\(subject)' is not a known server, scope, namespace or dialled address (run: meshctl peers)"
        )
    }

    /// Prefers the servers that this one observes, so a short name at a site means its own server.
    private func server(named name: String) throws -> FleetSnapshot.Server? {
        let all = health.fleet.matches(of: name)
        let observed = all.filter { health.assessment.facts.receivesReportsFrom($0.facts) }
        let matches = observed.isEmpty ? all : observed
        if Set(matches.map(\.facts.name)).count > 1 { throw FleetSnapshot.ambiguity(name, matches) }
        return matches.first
    }

    private func cause(in scope: Scope) throws -> HealthIssue {
        var facts = health.assessment.facts
        if facts.corruptRecords > 0 { facts.corruptRecords = try store.lostRecordCount(in: scope) }
        let replicas = health.fleet.servers.filter { $0.certificate.allows(.read, scope) }
        facts.firstFillReason = store.repairs.firstFillReason(of: scope)
        return Diagnosis(Assessment(facts)).scope(
            scope, replicas: Set(replicas.map(\.facts.id)),
            hasPolicy: try store.policies.current(of: scope.namespace) != nil)
    }

    private func why(_ server: FleetSnapshot.Server) throws -> WhyView {
        var facts = server.facts
        facts.revocationReason = health.stored.revocationReason(of: server.certificate)
        var cause =
            try diagnosis.localFault
            ?? diagnosis.server(facts, sharesRecords: sharesRecords(server))
        if cause.code == .behind, cause.subject == facts.name, let link = server.link {
            let rate: UInt64? = link.transferRate.recordsPerSecond(now: health.fleet.engineState.at)
            cause.parameters[.rate] = .count(rate ?? 0)
        }
        cause = diagnosis.includingIncidents(after: cause)
        let tried = health.fleet.addresses.filter { $0.node == facts.id && !facts.isLinked }
        return WhyView(facts.status.name, cause, addresses: tried.map { AddressView($0) })
    }

    /// Whether the server may read any scope stored here. Call it only if the disk works.
    private func sharesRecords(_ server: FleetSnapshot.Server) throws -> Bool {
        let scopes = try store.scopes().filter { $0 != NamespacePolicy.scope }
        return scopes.isEmpty || scopes.contains { server.certificate.allows(.read, $0) }
    }
}
