// SPDX-License-Identifier: Apache-2.0

import Foundation
import Logging
import Mesh
import MeshCore
import MeshHTTP

/// Why the configuration was refused: what, and in which file and line.
struct SettingsError: Error, CustomStringConvertible {
    let description: String
}

/// The configuration of a node: flags before environment before file; anything unknown stops the
/// start.
struct Settings {
    /// Every key, with what a value must be.
    static let keys: [String: Kind] = [
        "data": .text, "log.level": .text, "log.parts": .list,
        "log.format": .text, "mesh.listen": .text,
        "mesh.seeds": .list, "mesh.compression": .flag, "discovery.enabled": .flag,
        "mesh.proxy": .text, "mesh.metered": .flag, "mesh.keepalive": .number,
        "discovery.interfaces": .list,
        "discovery.networks": .list,
        "discovery.group": .text, "discovery.group6": .text, "discovery.port": .number,
        "discovery.ttl": .number, "gateway.priority": .number,
        "content.directory": .text, "content.keep": .number, "content.patience": .number,
        "content.probe": .text, "content.rate": .number, "content.hours": .text,
        "content.reserve": .number, "content.open": .flag,
        "content.listen": .text,
        "http.listen": .text, "http.hosts": .list, "http.origins": .list, "http.urls": .list,
        "http.announce": .flag, "site.address": .text,
        "http.rate": .number,
        "http.tls.certificate": .text, "http.tls.key": .text,
        "http.loopback": .text, "metrics.listen": .text, "http.plaintext": .flag,
        "store.volatile": .flag, "join.ticket": .text, "http.legacy": .flag,
        "store.url": .text, "store.number": .number, "store.lease": .number,
        "store.password.file": .text,
    ]

    enum Kind {
        case text, number, flag, list

        var name: String {
            switch self {
            case .text: "text"
            case .number: "a whole number"
            case .flag: "true or false"
            case .list: "a list"
            }
        }
    }

    var mesh: MeshConfiguration
    var api: APIConfiguration
    var logLevels: LogLevels
    var isJSONLog: Bool
    var joinTicket: String?
    let store: StoreChoice
    let given: GivenSettings
    /// The keys that a flag, a variable or the file sets.
    var explicit: Set<String> { Set(given.byKey.keys) }

    /// The admin socket's path must fit `sockaddr_un`.
    private static let dataPathBytesMax: Int = 107 - "/admin.sock".utf8.count

    /// Reads all three sources.
    ///
    /// - Parameter flags: what the command line gave, by key.
    init(file: String?, environment: [String: String], flags: [String: String]) throws {
        let variables = environment.filter { name, _ in
            name.hasPrefix("MESH_") && !Self.notSettings.contains(name)
        }
        let given = try GivenSettings(file: file, variables: variables, flags: flags)
        do { try self.init(given, environment: environment) } catch let error as SettingsError {
            throw given.locating(error)
        }
    }

    private init(_ given: GivenSettings, environment: [String: String]) throws {
        self.given = given
        let reader = given.reader
        let data = reader.string(forKey: "data", default: "/var/lib/mesh")
        guard (1...Self.dataPathBytesMax).contains(data.utf8.count) else {
            throw SettingsError(
                description:
                    "data: the path must have 1 to \(Self.dataPathBytesMax) bytes, because the admin socket is created in it"
            )
        }
        store = try StoreChoice(reader)
        joinTicket = reader.string(forKey: "join.ticket")
        mesh = MeshConfiguration(dataDirectory: data)
        mesh.credentials = environment["CREDENTIALS_DIRECTORY"]
        // systemd names several with colons between them.
        mesh.runtimeDirectory = environment["RUNTIME_DIRECTORY"]?.split(separator: ":").first
            .map(String.init)
        try Self.fill(&mesh, reader)
        api = APIConfiguration(adminSocket: data + "/admin.sock")
        try Self.fill(&api, reader)
        logLevels = try Self.levels(reader)
        let format = reader.string(forKey: "log.format", default: "text").lowercased()
        guard ["text", "json"].contains(format) else {
            throw SettingsError(description: "log.format must be text or json, not '\(format)'")
        }
        isJSONLog = format == "json"
        if mesh.siteAddress != nil,
            !["0.0.0.0", "::"].contains(Address(api.listen ?? "")?.bareHost)
        {
            throw SettingsError(
                description:
                    "site.address requires http.listen to be 0.0.0.0:PORT, so that the API is served on the shared address"
            )
        }
        if let refusal = api.refusal { throw SettingsError(description: refusal) }
    }

    private static func levels(_ reader: SettingsReader) throws -> LogLevels {
        let text = reader.string(forKey: "log.level", default: "info")
        guard let general = Logger.Level(rawValue: text.lowercased()) else {
            throw SettingsError(
                description:
                    "log.level must be trace, debug, info, notice, warning, error or critical, not '\(text)'"
            )
        }
        var ofParts: [LogCode.Part: Logger.Level] = [:]
        for text in reader.stringArray(forKey: "log.parts", default: []) {
            let sides = text.lowercased().split(separator: "=").map(String.init)
            guard sides.count == 2, let part = LogCode.Part(rawValue: sides[0]),
                let level = Logger.Level(rawValue: sides[1])
            else {
                let parts = LogCode.Part.allCases.map(\.rawValue).joined(separator: ", ")
                throw SettingsError(
                    description:
                        "log.parts: '\(text)' is not PART=LEVEL, such as links=debug (the parts are \(parts))"
                )
            }
            ofParts[part] = level
        }
        return LogLevels(general: general, ofParts: ofParts)
    }

    private static func fill(_ mesh: inout MeshConfiguration, _ reader: SettingsReader) throws {
        let listen = reader.string(forKey: "mesh.listen", default: "0.0.0.0:7374")
        guard let colon = listen.lastIndex(of: ":"),
            let port = Int(listen[listen.index(after: colon)...]),
            (0...65_535).contains(port)
        else { throw SettingsError(description: "mesh.listen: '\(listen)' is not HOST:PORT") }
        mesh.listenHost = String(listen[..<colon]).trimmingCharacters(
            in: CharacterSet(charactersIn: "[]"))
        mesh.listenPort = port
        mesh.packs = reader.bool(forKey: "mesh.compression", default: true)
        mesh.isMetered = reader.bool(forKey: "mesh.metered", default: false)
        mesh.keepAlive = .seconds(
            try reader.int(forKey: "mesh.keepalive", default: 90, in: 5...90, unit: "seconds"))
        if let proxy = reader.string(forKey: "mesh.proxy"), !proxy.isEmpty {
            mesh.proxy = HTTPProxy(proxy)
            guard mesh.proxy != nil else {
                throw SettingsError(
                    description: "mesh.proxy: expected http://[USER:PASSWORD@]HOST:PORT")
            }
        }
        mesh.seeds = reader.stringArray(forKey: "mesh.seeds", default: [])
        for seed in mesh.seeds where Address(seed) == nil {
            throw SettingsError(description: "mesh.seeds: '\(seed)' is not HOST:PORT")
        }
        mesh.discovery = reader.bool(forKey: "discovery.enabled", default: true)
        let interfaces = reader.stringArray(forKey: "discovery.interfaces", default: [])
        mesh.interfaces = interfaces.isEmpty ? nil : interfaces
        let networks = reader.stringArray(forKey: "discovery.networks", default: [])
        for network in networks where IPNetwork(network) == nil {
            throw SettingsError(
                description:
                    "discovery.networks: '\(network)' is not a network in CIDR notation, such as 10.0.0.0/8"
            )
        }
        if !networks.isEmpty { mesh.networks = networks.compactMap { IPNetwork($0) } }
        mesh.beaconGroup = try reader.multicastGroup(
            forKey: "discovery.group", default: mesh.beaconGroup, in: "224.0.0.0/4")
        mesh.beaconGroup6 = try reader.multicastGroup(
            forKey: "discovery.group6", default: mesh.beaconGroup6, in: "ff00::/8")
        mesh.beaconPort = try reader.int(
            forKey: "discovery.port", default: mesh.beaconPort, in: 1...65_535)
        mesh.beaconTTL = try reader.int(forKey: "discovery.ttl", default: 1, in: 1...255)
        mesh.gatewayPriority = try reader.int(forKey: "gateway.priority", default: 0, in: 0...255)
        if let text = reader.string(forKey: "site.address") {
            // The network may stand behind it: it is that of the interface.
            let address = String(text.split(separator: "/").first ?? "")
            guard IPAddress(address)?.bytes.count == 4 else {
                throw SettingsError(
                    description: "site.address: '\(text)' is not an IPv4 address, such as 10.1.2.50"
                )
            }
            mesh.siteAddress = address
        }
        try fill(&mesh.content, reader)
        mesh.allowVolatile = reader.bool(forKey: "store.volatile", default: false)
    }

    private static func fill(_ api: inout APIConfiguration, _ reader: SettingsReader) throws {
        let listen = reader.string(forKey: "http.listen", default: "127.0.0.1:7373")
        api.listen = listen == "none" ? nil : listen
        api.hosts = reader.stringArray(forKey: "http.hosts", default: []).map { $0.lowercased() }
        for host in api.hosts where host.contains(/^[^\[:]*:[^:]*$|[\/*]/) {
            throw SettingsError(
                description: "http.hosts: '\(host)' must be a name without scheme, port or wildcard"
            )
        }
        api.origins = reader.stringArray(forKey: "http.origins", default: [])
        api.urls = reader.stringArray(forKey: "http.urls", default: [])
        api.isAnnounced = reader.bool(forKey: "http.announce", default: true)
        let loopback = reader.string(forKey: "http.loopback", default: "open").lowercased()
        guard ["open", "token"].contains(loopback) else {
            throw SettingsError(
                description: "http.loopback must be open or token, not '\(loopback)'")
        }
        api.loopbackNeedsToken = loopback == "token"
        api.contentListen = reader.string(forKey: "content.listen")
        let monitors = reader.string(forKey: "metrics.listen", default: "none")
        api.metricsListen = monitors == "none" ? nil : monitors
        api.contentOpen = reader.bool(forKey: "content.open", default: false)
        api.requestsPerSecond = reader.int(forKey: "http.rate")
        api.isLegacy = reader.bool(forKey: "http.legacy", default: false)
        api.allowPlaintext = reader.bool(forKey: "http.plaintext", default: false)
        let certificate = reader.string(forKey: "http.tls.certificate")
        let key = reader.string(forKey: "http.tls.key")
        if let certificate, let key { api.tls = (certificate, key) }
        guard (certificate == nil) == (key == nil) else {
            throw SettingsError(
                description:
                    "http.tls.certificate and http.tls.key must be set together")
        }
    }

    private static func fill(_ content: inout ContentSettings, _ reader: SettingsReader) throws {
        content.directory = reader.string(
            forKey: "content.directory", default: content.directory)
        content.keep = try reader.int(
            forKey: "content.keep", default: content.keep, in: 2...100, unit: "releases")
        let patience = try reader.int(
            forKey: "content.patience", default: 60, in: 0...86_400, unit: "seconds")
        let reserve = try reader.int(
            forKey: "content.reserve", default: 256, in: 0...1_000_000, unit: "MiB")
        content.patience = .seconds(patience)
        content.reserve = UInt64(reserve) << 20
        content.probe = reader.string(forKey: "content.probe")
        let rate = reader.int(forKey: "content.rate", default: 0)
        guard (0...10_000_000).contains(rate) else {
            throw SettingsError(
                description: "content.rate must be 1 to 10000000 KiB/s, or 0 for unlimited")
        }
        content.bytesPerSecond = rate == 0 ? nil : rate << 10
        guard let hours = reader.string(forKey: "content.hours") else { return }
        let ends = hours.split(separator: "-").map(String.init)
        let isTime = { (text: String) in
            let parts = text.split(separator: ":").compactMap { UInt8($0) }
            return text.utf8.count == 5 && parts.count == 2 && parts[0] < 24 && parts[1] < 60
        }
        guard ends.count == 2, ends.allSatisfy(isTime), ends[0] != ends[1] else {
            throw SettingsError(
                description: "content.hours: '\(hours)' is not a time window, such as 22:00-06:00")
        }
        content.hours = (ends[0], ends[1])
    }

    /// Where the file of settings is, and what `meshctl` reads in the same shell.
    private static let notSettings: Set<String> = [
        "MESH_CONFIG", "MESH_URL", "MESH_TOKEN_FILE", "MESH_AUTHORITY", "MESH_PASSPHRASE_FILE",
        "MESH_CONTEXT", "MESH_KEYS",
    ]
}

extension SettingsReader {
    func int(
        forKey key: String, default fallback: Int, in range: ClosedRange<Int>, unit: String = ""
    ) throws(SettingsError) -> Int {
        let value = int(forKey: key, default: fallback)
        guard range.contains(value) else {
            let limits = "\(range.lowerBound) to \(range.upperBound)\(unit.isEmpty ? "" : " ")"
            throw SettingsError(description: "\(key) must be \(limits)\(unit), not \(value)")
        }
        return value
    }

    /// An empty value is allowed: it leaves an address family without a group.
    fileprivate func multicastGroup(
        forKey key: String, default fallback: String, in network: String
    ) throws(SettingsError) -> String {
        let text = string(forKey: key, default: fallback)
        guard text.isEmpty || IPAddress(text).flatMap({ IPNetwork(network)?.contains($0) }) == true
        else {
            throw SettingsError(
                description: "\(key): '\(text)' is not a multicast address in \(network)")
        }
        return text
    }
}
