// SPDX-License-Identifier: Apache-2.0

import MeshAPI
import MeshClient
import MeshReplication
import MeshTrust

/// The policies of namespaces. Pruning retires a namespace, which keeps its records.
struct NamespaceSection: FleetSection {
    private let client: NodeClient
    private let keys: KeyDirectory
    private let root: RootDocument
    /// The policy in force, and then those that are concurrent with it.
    private var heads: [String: [PolicyDocument]] = [:]

    init?(observing mesh: ManagedMesh) async throws {
        guard let client = mesh.client else { return nil }
        self.client = client
        keys = mesh.keys
        root = try keys.root()
        for view in try await client.applicationNamespaces() {
            let documents: [PolicyDocument] = try view.heads()
            for document in documents { try PolicyEditor.verify(document, under: root) }
            heads[view.name] = documents
        }
    }

    /// A file that omits `retain` gives a new namespace the default for expired keys. It neither
    /// adds that default to an existing namespace nor takes it away.
    private static func settings(of wanted: FleetFile.Namespace, replacing old: PolicyDocument?)
        -> PolicySettings
    {
        var settings: PolicySettings = wanted.policy
        if wanted.statesRetention { return settings }
        guard let old else { return settings.withDefaultRetention }
        if old.retention.expiredKeysPeriod != nil, settings.policy.merge.supportsExpiry {
            settings.retention = .defaultForExpiry
        }
        return settings
    }

    /// Whether a policy is neither contested nor signed by a retired key, which may be stolen.
    private func isSettled(_ policy: PolicyDocument) -> Bool {
        policy.isValid(under: root)
            && heads[policy.namespace, default: []].allSatisfy(policy.hasSameEffect)
    }

    private var policies: [PolicyDocument] {
        heads.sortedByKey.compactMap(\.value.first).filter { $0.retention != .dropped }
    }

    func export(into file: inout FleetFile) {
        for policy in policies {
            file.namespaces[policy.namespace] = FleetFile.Namespace(policy: policy.settings)
            if !isSettled(policy) { Console.warn(Self.suspicion(about: policy)) }
        }
    }

    private static func suspicion(about policy: PolicyDocument) -> String {
        "the policy of '\(policy.namespace)' is contested or signed by a retired key; check its options"
    }

    func steps(toward file: FleetFile) async throws -> [FleetStep] {
        var steps: [FleetStep] = []
        for (name, namespace) in file.namespaces.sortedByKey {
            if let step = try await step(name, toward: namespace) { steps.append(step) }
        }
        for old in policies
        where file.namespaces[old.namespace] == nil && old.policy.writers != .nobody {
            var retired: PolicySettings = old.settings
            retired.policy = NamespacePolicy(
                audience: old.policy.audience, writers: .nobody, merge: old.policy.merge)
            // A doubtful period must not gain a valid signature, because it would remove records.
            if !isSettled(old) { retired.retention = .forever }
            steps.append(
                step(
                    .remove, old.namespace, detail: "retire it, and keep its records",
                    signing: retired,
                    risks: retired.risks(replacing: old.settings, of: old.namespace)
                        + (isSettled(old) ? [] : [Self.suspicion(about: old)])))
        }
        return steps
    }

    private func step(_ name: String, toward wanted: FleetFile.Namespace) async throws -> FleetStep?
    {
        let new: PolicySettings = Self.settings(of: wanted, replacing: heads[name]?.first)
        guard let old = heads[name]?.first else {
            return step(.add, name, detail: new.summary, signing: new)
        }
        guard old.retention != .dropped else {
            throw FleetFileError("'\(name)' was dropped; use another name", line: wanted.line)
        }
        if old.settings == new, isSettled(old) { return nil }
        // Nothing was purged under a policy that is not settled, so its period counts as new.
        var effective: PolicySettings = old.settings
        if !isSettled(old) { effective.retention = .forever }
        let findings: PolicyPreview.Findings = try await PolicyPreview(
            name: name, old: effective, new: new
        ).findings(from: client)
        if let objection = findings.objections.first {
            throw FleetFileError(objection, line: wanted.line)
        }
        return step(
            .change, name, detail: new.summary(replacing: old.settings), signing: new,
            risks: findings.risks)
    }

    private func step(
        _ action: FleetStep.Action, _ name: String, detail: String,
        signing settings: PolicySettings, risks: [String] = []
    ) -> FleetStep {
        FleetStep(
            action, ["namespace \(name): \(detail)"], risks: risks,
            names: action == .remove ? ["namespace \(name)"] : []
        ) {
            try await KeyCheck(.policy(namespace: name), of: keys, at: client).run()
            try await PolicyEditor.submit(
                settings, of: name, replacing: heads[name] ?? [], signedIn: keys, to: client)
        }
    }
}

extension NodeClient {
    /// The current policies of the namespaces that are not built in.
    func applicationNamespaces() async throws -> [NamespaceView] {
        try await namespaces().namespaces.filter { $0.current == true && !$0.name.hasPrefix("_") }
    }
}
