// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshClient
import MeshCore
import MeshCrypto
import MeshReplication
import MeshTrust

struct PolicyConfirmation: ParsableArguments {
    @Flag(help: "Show the new policy and the records at risk, and change nothing.")
    var dryRun: Bool = false
    @Option(repeating: "the namespace's name") var consent: Consent
}

/// Reads, previews and signs the policy of one namespace.
struct PolicyEditor {
    private let name: String
    private let client: NodeClient
    private let confirmation: PolicyConfirmation
    /// Only a command that signs needs the key directory.
    private let folder: () throws -> KeyDirectory

    init(
        _ name: String, at connection: Connection, keys: KeysOption,
        confirmation: PolicyConfirmation
    ) throws {
        try Sodium.start()
        self.name = name
        self.confirmation = confirmation
        client = try connection.client()
        folder = { try keys.folder(for: connection) }
    }

    /// The policy in force, not yet verified; nil if the namespace does not exist.
    func current() async throws -> PolicyDocument? {
        let document: PolicyDocument? = try await client.currentPolicy(of: name)
        guard document?.retention != .dropped else {
            throw Failure("'\(name)' was dropped; use another name")
        }
        return document
    }

    func create(_ settings: PolicySettings) async throws {
        try await review(settings)
        if confirmation.dryRun { return Console.line("'\(name)' would have \(settings.summary)") }
        try confirmation.consent.require([], naming: name)
        try await Self.submit(settings, of: name, replacing: [], signedIn: folder(), to: client)
    }

    func change(_ old: PolicyDocument, by options: PolicyOptions) async throws {
        let new: PolicySettings = try options.applied(to: old.settings)
        let heads: [PolicyDocument] = try await client.policyHeads(of: name)
        guard heads.first == old else { throw Self.overtaken(name) }
        // An omitted option has no value to keep if concurrent policies disagree about it.
        guard heads.allSatisfy({ (try? options.applied(to: $0.settings)) == new }) else {
            throw Self.conflict(of: name, heads)
        }
        // Sign an unchanged policy again if its key was retired. Without a key directory, assume
        // that it was not, so that repeating a command needs no keys.
        let isRetired: Bool = (try? folder().root()).map { !old.isValid(under: $0) } ?? false
        guard heads.contains(where: { $0.settings != new }) || isRetired else {
            return Console.report("'\(name)' already has this policy; nothing was signed")
        }
        let summary: String = new.summary(replacing: old.settings)
        // Nothing is purged while policies conflict, so the period then counts as new.
        var effective: PolicySettings = old.settings
        if !heads.allSatisfy(old.hasSameEffect) { effective.retention = .forever }
        let findings: PolicyPreview.Findings = try await PolicyPreview(
            name: name, old: effective, new: new
        )
        .findings(from: client)
        try await review(new)
        if confirmation.dryRun {
            Console.line("'\(name)' would have \(summary)")
            for text in findings.objections + findings.risks { Console.line("! \(text)") }
            guard findings.objections.isEmpty else {
                throw Failure("the server would refuse this change")
            }
            if findings.gap != nil { throw ExitCode(2) }
            return
        }
        let folder: KeyDirectory = try folder()
        let root: RootDocument = try folder.root()
        // The omitted options come from this document, so a server must not be able to invent it.
        try Self.verify(old, under: root)
        // A retired key may be stolen, so inherit no option from a policy that it has signed.
        let stated: PolicySettings? = try? options.initialSettings()
        let inheritsNothing: Bool =
            try stated == new || (stated != nil && options.applied(to: .placeholder) == new)
        guard old.isValid(under: root) || inheritsNothing else {
            throw Failure(
                "the policy of '\(name)' was signed by a retired key, so its options cannot be kept; nothing was done. Give all of --audience, --writers, --merge, --ack and --retain"
            )
        }
        findings.objections.forEach(Console.warn)
        try confirmation.consent.require(findings.risks, naming: name)
        try await Self.submit(new, of: name, replacing: heads, signedIn: folder, to: client)
        Console.report("'\(name)' now has \(summary)")
    }

    private func review(_ settings: PolicySettings) async throws {
        let isForGroup: Bool = if case .group = settings.policy.audience { true } else { false }
        try await FleetReview.report(at: client, readsGroups: isForGroup) {
            $0.warnings(about: settings, of: name)
        }
    }

    static func verify(_ document: PolicyDocument, under root: RootDocument) throws {
        do { _ = try PolicyDocument(decoding: document.encoded, root: root) } catch {
            throw Failure(
                "the server's policy of '\(document.namespace)' failed verification: \(error); nothing was done"
            )
        }
    }

    private static func overtaken(_ name: String) -> Failure {
        Failure(
            "the policy of '\(name)' has just changed; nothing was done, so run the command again")
    }

    static func conflict(of name: String, _ heads: [PolicyDocument]) -> Failure {
        let policies: String = heads.map { "(\($0.settings.summary))" }.joined(separator: " and ")
        return Failure(
            "'\(name)' has conflicting policies: \(policies); give 'meshctl namespace set' every option in which they differ"
        )
    }

    /// Signs and submits a policy. The server refuses it if another has replaced `heads` meanwhile.
    static func submit(
        _ settings: PolicySettings, of name: String, replacing heads: [PolicyDocument],
        signedIn folder: KeyDirectory, to client: NodeClient
    ) async throws {
        let document: PolicyDocument = try folder.signPolicy(
            name, settings.policy, acknowledged: settings.ack, retention: settings.retention,
            replacing: heads)
        _ = try await client.define(name, document.encoded)
    }
}

extension NodeClient {
    /// The policy for new writes, not yet verified; nil if the namespace does not exist.
    func currentPolicy(of name: String) async throws -> PolicyDocument? {
        try await policyHeads(of: name).first
    }

    func policyHeads(of name: String) async throws -> [PolicyDocument] {
        try await namespaces().namespaces.first { $0.name == name && $0.current == true }?.heads()
            ?? []
    }
}

extension NamespaceView {
    /// This policy, and then those that are concurrent with it. None is verified.
    func heads() throws -> [PolicyDocument] {
        try ([document ?? ""] + (concurrent ?? [])).map { text in
            guard let bytes = Hex.decode(text),
                let document = try? PolicyDocument(verified: bytes), document.namespace == name
            else { throw Failure("the server returned a malformed policy for '\(name)'") }
            return document
        }
    }
}
