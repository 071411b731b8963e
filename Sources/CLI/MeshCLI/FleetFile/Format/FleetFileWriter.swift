// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshQuery
import MeshReplication

/// Writes a fleet file in a stable order, and leaves out what has its default.
enum FleetFileWriter {
    private typealias Members = [(key: String, value: YAMLValue?)]

    private static let header: String =
        "# yaml-language-server: $schema=/usr/share/holdfast/fleet.schema.json"

    static func text(of file: FleetFile) throws -> String {
        let sections: Members = [
            ("groups", named(file.groups) { map(level($0)) }),
            ("sites", named(file.sites, site)),
            ("namespaces", try named(file.namespaces, namespace)),
            ("statements", named(file.statements, statement)),
            ("channels", named(file.channels, channel)),
            ("tokens", named(file.tokens) { $0.count == 1 ? grant($0[0]) : .list($0.map(grant)) }),
        ]
        let names: Members = [
            ("seeds", list(file.seeds.map(\.description))), ("domains", list(file.domains)),
        ]
        let lines: [String] = [header] + map(names + level(file.level) + sections).document
        return lines.joined(separator: "\n") + "\n"
    }

    private static func level(_ level: FleetFile.Level) -> Members {
        let settings: Members = level.settings.sortedByKey.map { ($0, setting($0, $1)) }
        return [
            ("settings", settings.isEmpty ? nil : map(settings)),
            ("upgrades", named(level.upgrades, YAMLValue.text)),
        ]
    }

    private static func setting(_ name: String, _ text: String) -> YAMLValue {
        switch RemoteSettings.formats[name]?.kind {
        case .list: .list(text.split(separator: ",").map { .text(String($0)) })
        case .number where Int(text) != nil, .boolean where Bool(text) != nil: .literal(text)
        default: .text(text)
        }
    }

    private static func site(_ site: FleetFile.Site) -> YAMLValue {
        let hasValues: Bool = site.servers.values.contains {
            level($0).contains { $0.value != nil }
        }
        let servers: YAMLValue? =
            hasValues
            ? named(site.servers) { map(level($0)) }
            : .list(site.servers.keys.sorted().map(YAMLValue.text))
        let members: Members = [
            ("central", flag(site.isCentral)), ("approval", flag(site.needsApproval)),
            ("servers", servers), ("groups", list(site.groups)), ("hosts", list(site.hosts)),
            ("networks", list(site.networks)),
        ]
        return map(members + level(site.level))
    }

    private static func namespace(_ namespace: FleetFile.Namespace) throws -> YAMLValue {
        let options: Members = namespace.policy.options
            .filter { $0 != ("ack", "local") && $0 != ("retain", "forever") }
            .map { ($0.name, .text($0.value)) }
        let schema: YAMLValue? = try namespace.schema.map { bytes in
            var json = try StrictJSON(bytes)
            return try YAMLValue(reading: &json)
        }
        return map(options + [("index", namespace.index.map(index)), ("schema", schema)])
    }

    private static func index(_ index: IndexDefinition) -> YAMLValue {
        map([
            ("fields", list(index.fields.map(\.description))),
            ("text", list(index.texts.map(\.description))),
            ("trigrams", flag(index.tokenizer == .trigrams)),
            ("locale", index.locale.map(YAMLValue.text)),
        ])
    }

    private static func statement(_ statement: FleetFile.Statement) -> YAMLValue {
        guard let parameters = list(statement.parameters) else { return .text(statement.sql) }
        return map([("sql", .text(statement.sql)), ("parameters", parameters)])
    }

    private static func channel(_ channel: FleetFile.Channel) -> YAMLValue {
        map([("publishers", channel.publishers == 1 ? nil : .literal("\(channel.publishers)"))])
    }

    private static func grant(_ grant: FleetFile.TokenGrant) -> YAMLValue {
        map([
            ("sites", list(grant.sites)), ("allow", list(grant.allow)),
            ("days", grant.days.map { .literal("\($0)") }),
        ])
    }

    private static func map(_ members: Members) -> YAMLValue {
        .map(members.compactMap { key, value in value.map { (key, $0) } })
    }

    private static func named<Value>(
        _ entries: [String: Value], _ write: (Value) throws -> YAMLValue
    ) rethrows -> YAMLValue? {
        entries.isEmpty ? nil : .map(try entries.sortedByKey.map { ($0, try write($1)) })
    }

    private static func list(_ texts: [String]) -> YAMLValue? {
        texts.isEmpty ? nil : .list(texts.map(YAMLValue.text))
    }

    private static func flag(_ isSet: Bool) -> YAMLValue? { isSet ? .literal("true") : nil }
}
