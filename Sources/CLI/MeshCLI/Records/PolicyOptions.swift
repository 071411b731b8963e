// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import MeshReplication

/// Everything that an operator sets for a namespace.
struct PolicySettings: Equatable {
    static let placeholder: PolicySettings = PolicySettings(
        policy: NamespacePolicy(audience: .all, writers: .any, merge: .log))
    static let optionNames: [String] = placeholder.options.map(\.name)

    var policy: NamespacePolicy
    var ack: AckLevel = .local
    var retention: Retention = .forever

    var options: [(name: String, value: String)] {
        [
            ("audience", policy.audience.name), ("writers", policy.writers.name),
            ("merge", policy.merge.name), ("ack", ack.name),
            ("retain", retention.period?.description ?? "forever"),
        ]
    }

    var summary: String {
        options.map { "\($0.name) \($0.value)" }.joined(separator: ", ")
            + (retention == .dropped ? ", dropped" : "") + expirySummary
    }

    private var expirySummary: String {
        retention.expiredKeysPeriod.map { " (expired keys \($0))" } ?? ""
    }

    private var sitesMayWrite: Bool {
        policy.writers == .any || (policy.writers == .site && policy.audience != .all)
    }

    /// The durability and access that a change to these settings takes away.
    func risks(replacing old: PolicySettings, of name: String) -> [String] {
        var risks: [String] = []
        if ack.copyCount < old.ack.copyCount {
            risks.append("writes to '\(name)' will be acknowledged with fewer copies")
        } else if old.ack == .central, ack != .central {
            risks.append("writes to '\(name)' will be acknowledged before they leave their site")
        }
        let (was, now) = (old.policy.writers, policy.writers)
        if was != .nobody, now == .nobody {
            risks.append("'\(name)' will refuse all writes")
        } else if old.sitesMayWrite, !sitesMayWrite || (was == .any && now == .site) {
            risks.append("fewer servers will be allowed to write to '\(name)'")
        }
        if policy.audience != old.policy.audience, policy.audience != .all {
            risks.append(
                "sites will lose access to '\(name)', whose audience was \(old.policy.audience.name)"
            )
        }
        return risks
    }

    /// The settings of a new namespace whose retention was not stated.
    var withDefaultRetention: PolicySettings {
        guard policy.merge.supportsExpiry, sitesMayWrite else { return self }
        return PolicySettings(policy: policy, ack: ack, retention: .defaultForExpiry)
    }

    /// Like `summary`, with the old value of each option that differs.
    func summary(replacing old: PolicySettings) -> String {
        zip(options, old.options).map { new, old in
            "\(new.name) \(new.value)" + (new.value == old.value ? "" : " (was \(old.value))")
        }.joined(separator: ", ")
            + (retention == .forever && old.retention.expiredKeysPeriod != nil
                ? " (now also expired keys)" : expirySummary)
    }

    /// Replaces the named options. An error puts `prefix` before the name.
    func applying(_ options: [String: String], prefix: String) throws -> PolicySettings {
        let policy = NamespacePolicy(
            audience: try Self.parse(
                options["audience"], "\(prefix)audience must be all, site or group:NAME",
                with: NamespacePolicy.AudienceRule.init(name:)) ?? self.policy.audience,
            writers: try Self.parse(
                options["writers"], "\(prefix)writers must be central, site or any",
                with: NamespacePolicy.Writers.init(name:)) ?? self.policy.writers,
            merge: try Self.parse(
                options["merge"], "\(prefix)merge must be register, log, counter or fields"
            ) {
                MergeKind(name: $0)
            } ?? self.policy.merge)
        let level: AckLevel? = try Self.parse(
            options["ack"], "\(prefix)ack must be local, central, or site:1 to site:16"
        ) { AckLevel(name: $0) }
        let retention: Retention? = try Self.parse(
            options["retain"],
            "\(prefix)retain must be 'forever' or 1s to 49710d, with the unit d, h, m or s"
        ) { $0 == "forever" ? Retention.forever : RetentionPeriod($0).map(Retention.period) }
        return PolicySettings(
            policy: policy, ack: level ?? self.ack,
            retention: retention ?? keptRetention(under: policy.merge))
    }

    /// A period removes the values of counters, so they get one only if it is stated.
    private func keptRetention(under merge: MergeKind) -> Retention {
        switch retention {
        case .period where merge == .counter && policy.merge != .counter: .forever
        case .expiredKeys where !merge.supportsExpiry: .forever
        default: retention
        }
    }

    private static func parse<Value>(
        _ text: String?, _ rule: String, with parser: (String) -> Value?
    ) throws -> Value? {
        guard let text else { return nil }
        guard let value = parser(text) else { throw ValidationError("\(rule), not '\(text)'") }
        return value
    }
}

extension AckLevel {
    fileprivate var copyCount: Int {
        switch self {
        case .local: 1
        case .site(let count): count
        case .central, .delivered: 2
        }
    }
}

extension PolicyDocument {
    var settings: PolicySettings {
        PolicySettings(policy: policy, ack: ackLevel, retention: retention)
    }
}

/// The options of `namespace create` and `namespace set`.
struct PolicyOptions: ParsableArguments {
    @Option(help: "Which servers store it: all, site or group:NAME.") var audience: String?
    @Option(help: "Which servers may write: central, site or any.") var writers: String?
    @Option(help: "How concurrent writes merge: register, log, counter or fields.")
    var merge: String?
    @Option(
        help:
            "The default acknowledgement level: local, site:K or central. A new namespace has local."
    )
    var ack: String?
    @Option(
        help: .duration(
            "How long to keep log entries, idle counters or tombstones: a period such as 400d, 12h, 30m or 5s, or forever. Without it, a new namespace keeps all but the tombstones of expired keys, which go after 30d."
        )
    )
    var retain: String?

    var isEmpty: Bool { [audience, writers, merge, ack, retain].allSatisfy { $0 == nil } }

    func validate() throws { _ = try applied(to: .placeholder) }

    func initialSettings() throws -> PolicySettings {
        let required: [(String, String?)] = [
            ("--audience", audience), ("--writers", writers), ("--merge", merge),
        ]
        let missing: [String] = required.filter { $0.1 == nil }.map(\.0)
        guard missing.isEmpty else {
            throw ValidationError("a new namespace needs \(missing.joined(separator: ", "))")
        }
        let settings: PolicySettings = try applied(to: .placeholder)
        return retain == nil ? settings.withDefaultRetention : settings
    }

    func applied(to old: PolicySettings) throws -> PolicySettings {
        let given: [String: String?] = Dictionary(
            uniqueKeysWithValues: zip(
                PolicySettings.optionNames, [audience, writers, merge, ack, retain]))
        return try old.applying(given.compactMapValues { $0 }, prefix: "--")
    }
}
