// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import MeshAPI
internal import MeshBasics
internal import MeshCore
internal import MeshYAML

/// The configuration file of `meshbridge`, which connects a mesh to external systems.
///
/// A bridge runs connectors of two kinds: a sink delivers the mesh's change feed to a target, and a
/// source writes a broker's messages or a table's rows into the mesh. This module holds their logic
/// without I/O. Start with `DeliveryQueue` for sinks and `IntakeQueue` for sources.
package struct BridgeSettings: Sendable {
    package let name: String
    package let mesh: MeshSettings
    package let metrics: (host: String, port: Int)?
    package let sinks: [SinkSettings]
    package let sources: [SourceSettings]
    /// The settings of each connector by its name, in a form that a reload can compare.
    package let definitions: [String: String]

    package init(file bytes: [UInt8], path: String) throws {
        try self.init(
            yaml: SettingsText.decode(bytes, isJSON: path.hasSuffix(".json")),
            directory: URL(fileURLWithPath: path).deletingLastPathComponent().path,
            wasUTF8: String(validating: bytes, as: UTF8.self) != nil)
    }

    /// - Parameter directory: the base of relative file names.
    package init(yaml: String, directory: String, wasUTF8: Bool = true) throws {
        self = try Section.read(yaml, directory: directory, wasUTF8: wasUTF8) {
            try BridgeSettings(&$0)
        }
    }

    private init(_ file: inout Section) throws {
        name = try file.required("name", parse: Self.name)
        guard let mesh = try file.section("mesh", with: MeshSettings.init) else {
            throw file.failure("mesh", "is required")
        }
        self.mesh = mesh
        metrics = try file.optional("metrics") { text in
            guard let parts = URLComponents(string: "//" + text), let host = parts.host,
                !host.isEmpty, let port = parts.port, (1...65_535).contains(port)
            else { throw BridgeError("must be HOST:PORT") }
            return (host.unbracketed, port)
        }
        sinks = try Self.connectors("sinks", in: &file) {
            try SinkSettings(&$0, name: $1, stateNamespace: mesh.namespace)
        }
        let declared: [SourceSettings] = try Self.connectors("sources", in: &file) {
            try SourceSettings(&$0, name: $1, stateNamespace: mesh.namespace)
        }
        sources = declared.map { source in
            var marked: SourceSettings = source
            marked.mapping.sharesRecords = declared.contains {
                $0.name != source.name && $0.mapping.overlaps(source.mapping)
            }
            return marked
        }
        definitions = file.definitions(in: "sinks").merging(file.definitions(in: "sources")) { $1 }
        if let duplicate = sources.map(\.name).first(where: sinks.map(\.name).contains) {
            throw file.failure("sources", "'\(duplicate)' is also the name of a sink")
        }
        for source in sources {
            guard let sink = sinks.first(where: source.formsTableLoop) else { continue }
            throw file.failure(
                "sources",
                "'\(source.name)' and the sink '\(sink.name)' would copy each other's writes "
                    + "endlessly; give the sink another table")
        }
        if sinks.isEmpty, sources.isEmpty { throw file.failure(nil, "has no sinks or sources") }
    }

    private static func name(_ text: String) throws -> String {
        guard Name.isValid(text), !text.contains(".") else {
            throw BridgeError("a name must have 1 to 63 ASCII letters, digits, '_' or '-'")
        }
        return text
    }

    private static func connectors<Settings>(
        _ kind: String, in file: inout Section, read: (inout Section, String) throws -> Settings
    ) throws -> [Settings] {
        let all = try file.section(kind) { section in
            try section.names.map { name in
                _ = try section.checking(name) { try Self.name(name) }
                guard let settings = try section.section(name, with: { try read(&$0, name) }) else {
                    throw section.failure(name, "has no settings")
                }
                return settings
            }
        }
        return all ?? []
    }

    /// The sources that read from the sink's broker. The sink skips their writes, to avoid a loop.
    package func sourcesEchoed(by sink: SinkSettings) -> [String] {
        guard !sink.echoes, let broker = sink.target.broker else { return [] }
        return sources.filter {
            $0.type == sink.type
                && $0.target.broker?.addresses.contains(where: broker.addresses.contains) == true
        }.map(\.name)
    }

    /// The permissions that the bridge's token needs, apart from templated namespaces.
    package var grants: [String] {
        let written = Set(sources.compactMap(\.mapping.namespace.constant))
        let read = Set(sinks.flatMap(\.filter.namespaces)).subtracting(written)
        return ["_mesh:r", "\(mesh.namespace):w"] + read.sorted().map { "\($0):r" }
            + written.sorted().map { "\($0):w" }
    }
}

package struct MeshSettings: Sendable {
    /// Servers of one site.
    package let urls: [String]
    package let tokenFile: String?
    package let caFile: String?
    /// The namespace in which the bridge stores its status, progress and dead letters.
    package let namespace: String

    init(_ section: inout Section) throws {
        urls = try section.requiredList("url")
        guard urls.allSatisfy({ $0.hasPrefix("http://") || $0.hasPrefix("https://") }) else {
            throw section.failure("url", "must be http://HOST:PORT or https://HOST:PORT")
        }
        tokenFile = try section.file("token_file")
        caFile = try section.file("ca_file")
        namespace = try section.required("namespace", default: ConnectorKeys.defaultNamespace) {
            try applicationNamespace($0, stateNamespace: nil)
        }
    }
}

/// Which events a sink receives.
package struct FeedFilter: Sendable {
    package let namespaces: [String]
    package let sites: [String]
    let prefix: String?
    let start: FeedRequest.Start
    /// A label. Changing it sends all current records again.
    let snapshot: String?

    init(_ section: inout Section, stateNamespace: String) throws {
        namespaces = try section.requiredList("namespaces").map { name in
            try section.checking("namespaces") {
                try applicationNamespace(name, stateNamespace: stateNamespace)
            }
        }
        sites = try section.list("sites")
        if let invalid = sites.first(where: { !Name.isValid($0) }) {
            throw section.failure("sites", "'\(invalid)' is not a valid site")
        }
        prefix = try section.text("prefix")
        start = try section.choice(
            "start", of: ["snapshot": .snapshot, "now": .now], default: "snapshot")
        snapshot = try section.text("snapshot")
    }
}

package struct SinkSettings: Sendable {
    package let name: String
    package let type: String
    package let target: SinkTarget
    package let filter: FeedFilter
    let echoes: Bool  // Whether the sink also publishes writes that came from its own broker.

    init(_ section: inout Section, name: String, stateNamespace: String) throws {
        self.name = name
        type = try section.required("type") { $0.lowercased() }
        target = try SinkTarget(&section, type: type)
        filter = try FeedFilter(&section, stateNamespace: stateNamespace)
        echoes = try section.flag("echo")
        guard case .postgres(let settings) = target else { return }
        // PostgreSQL would shorten a longer name, and so might merge two tables.
        let names = filter.namespaces.map(settings.table) + [settings.schema]
        if let long = names.first(where: { $0.utf8.count > 63 }) {
            throw section.failure("table", "the name '\(long)' is longer than 63 bytes")
        }
    }
}

package struct SourceSettings: Sendable {
    package let name: String
    package let type: String
    package let target: SourceTarget
    package fileprivate(set) var mapping: Mapping
    /// The durability that a write needs before its message is acknowledged.
    package let ack: String?
    /// The most requests in flight.
    package let concurrency: Int

    init(_ section: inout Section, name: String, stateNamespace: String) throws {
        self.name = name
        type = try section.required("type") { $0.lowercased() }
        target = try SourceTarget(&section, type: type)
        mapping = try Mapping(
            &section, separator: type == "mqtt" ? "/" : ".", stateNamespace: stateNamespace)
        if case .postgres(let table) = target { try table.validate(mapping, in: section) }
        ack = try section.optional("ack") { text in
            guard (["local", "central"] + (1...16).map { "site:\($0)" }).contains(text) else {
                throw BridgeError("must be local, central, or site:1 to site:16")
            }
            return text
        }
        // A broker's messages have an order across keys, whereas a table's rows have none.
        concurrency = try section.integer(
            "concurrency", in: 1...16, default: type == "postgres" ? 4 : 1)
    }
}

func applicationNamespace(_ name: String, stateNamespace: String?) throws -> String {
    guard Name.isValidNamespace(name), !name.hasPrefix("_") else {
        throw BridgeError("'\(name)' is not a valid namespace")
    }
    guard name != stateNamespace else {
        throw BridgeError("'\(name)' holds the bridge's own records")
    }
    return name
}
