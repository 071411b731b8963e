// swift-tools-version: 6.2
// SPDX-License-Identifier: Apache-2.0
import PackageDescription

// Sources/README.md describes the layers and their targets. A layer uses only those above it here.

typealias Needs = [Target.Dependency]

let features: [SwiftSetting] = [
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    .treatAllWarnings(as: .error),
]
#if compiler(<6.4)
    // This pass can free a value that a loop takes out of an optional while it is still in use.
    // See https://github.com/swiftlang/swift/pull/89383.
    let workarounds: [String] = ["-Xllvm", "-sil-disable-pass=loop-invariant-code-motion"]
#else
    let workarounds: [String] = []
#endif
// A debug build of whole modules takes about half as long as one in batches of files.
let wholeModules: [String] = [
    "-whole-module-optimization", "-no-emit-module-separately-wmo", "-disable-batch-mode",
    "-num-threads", "2",
]
let settings: [SwiftSetting] =
    features + [
        .unsafeFlags(workarounds, .when(configuration: .release)),
        .unsafeFlags(wholeModules, .when(platforms: [.linux], configuration: .debug)),
    ]

/// Declares the targets in the subfolders of one folder.
struct Layer {
    let folder: String

    func library(_ name: String, _ needs: Needs = [], exclude: [String] = []) -> Target {
        .target(
            name: name, dependencies: needs, path: "\(folder)/\(name)", exclude: exclude,
            swiftSettings: settings)
    }

    /// A library that mostly waits is optimised for size, which keeps the package within its limit.
    func compactLibrary(_ name: String, _ needs: Needs) -> Target {
        let target: Target = library(name, needs)
        target.swiftSettings = settings + [.unsafeFlags(["-Osize"], .when(configuration: .release))]
        return target
    }

    /// A program binds its symbols at the start, so their addresses are read-only (full RELRO).
    func program(_ name: String, _ needs: Needs) -> Target {
        .executableTarget(
            name: name, dependencies: needs, path: "\(folder)/\(name)", swiftSettings: settings,
            linkerSettings: [.unsafeFlags(["-Xlinker", "-z", "-Xlinker", "now"])])
    }

    func tests(_ name: String, _ needs: Needs, exclude: [String] = []) -> Target {
        .testTarget(
            name: name, dependencies: needs, path: "\(folder)/\(name)", exclude: exclude,
            swiftSettings: settings)
    }

    func shim(_ name: String, links: [String] = []) -> Target {
        .target(
            name: name, path: "\(folder)/\(name)", linkerSettings: links.map { .linkedLibrary($0) })
    }

    func installed(_ name: String, apt: String) -> Target {
        .systemLibrary(name: name, path: "\(folder)/\(name)", providers: [.apt([apt])])
    }
}

func nio(_ modules: String...) -> Needs {
    modules.map { .product(name: "NIO" + $0, package: "swift-nio") }
}
let sqlite: Needs = ["CSQLite", "MeshSQL"]
let basics: Needs = ["MeshBasics"]
let logging: Needs = [.product(name: "Logging", package: "swift-log")]
let arguments: Needs = [.product(name: "ArgumentParser", package: "swift-argument-parser")]
let signals: Needs = [.product(name: "UnixSignals", package: "swift-service-lifecycle")]
let ssl: Needs = [
    .product(name: "NIOSSL", package: "swift-nio-ssl", condition: .when(traits: ["TLS"]))
]
let postgres: Needs = [.target(name: "MeshDaemonPostgres", condition: .when(traits: ["Postgres"]))]

// Each group of our own modules includes the one before it.
let crypto: Needs = ["MeshCore", "MeshCrypto"]
let trust: Needs = crypto + ["MeshTrust"]
let records: Needs = trust + ["MeshReplication"]
let rules: Needs = records + ["MeshRules"]
let store: Needs = rules + ["MeshStore"]
let protocols: Needs = ["MeshLink", "MeshDiscovery", "MeshMembership"]

func list(_ parts: Needs...) -> Needs { parts.flatMap { $0 } }

let system = Layer(folder: "Sources/System")
var targets: [Target] = [
    system.installed("CSodium", apt: "libsodium-dev"),
    system.installed("CSQLite", apt: "libsqlite3-dev"),
    system.installed("CZstd", apt: "libzstd-dev"),
    system.installed("CZlib", apt: "zlib1g-dev"),
    system.installed("CZip", apt: "libzip-dev"),
    system.installed("CExpat", apt: "libexpat1-dev"),
    system.installed("CYAML", apt: "libyaml-dev"),
    system.installed("CQRCode", apt: "libqrcodegen-dev"),
    system.installed("CLibPQ", apt: "libpq-dev"),
    system.installed("CCurl", apt: "libcurl4-openssl-dev"),
    system.installed("CNATS", apt: "libnats-dev"),
    system.installed("CRabbitMQ", apt: "librabbitmq-dev"),
    system.installed("CRdKafka", apt: "librdkafka-dev"),
    system.shim("CStatx"),
    system.shim("CSQLiteHeap", links: ["sqlite3"]),
    system.shim("CRE2", links: ["re2"]),
    system.shim("CICU", links: ["icui18n", "icuuc"]),
    // It replaces a function of libc, so no library product may depend on it.
    system.shim("CDispatchGuard"),
    system.library("MeshBasics"),
    system.library("MeshProcess", basics),
    system.library("MeshYAML", ["CYAML"]),
    system.library("MeshSQL", ["CSQLite", "MeshBasics"]),
    system.library("MeshPQ", ["CLibPQ"]),
    system.library("MeshTLS", list(nio("Core"), ssl)),
    system.compactLibrary("MeshX509", ssl),
    system.library(
        "MeshHTTPServer", list(basics, ["CZstd", "CZlib"], nio("Core", "Posix", "HTTP1"))),
]

let core = Layer(folder: "Sources/Core")
targets += [
    core.library("MeshCore"),
    core.library("MeshCrypto", ["CSodium", "MeshCore"]),
    core.library("MeshTrust", crypto),
    core.library("MeshBackup", crypto),
    core.library("MeshDiscovery", crypto),
    core.library("MeshMembership", crypto),
    core.library("MeshQuery", ["CRE2", "MeshCore"]),
    core.library("MeshLink", list(trust, ["CZstd"])),
    core.library("MeshContent", list(trust, ["CZstd"])),
    core.library("MeshReplication", trust),
    core.library("MeshBundle", records),
    core.library("MeshRules", list(records, ["MeshContent"])),
    core.library("MeshEngine", list(records, protocols)),
    core.library(
        "MeshHealth", ["MeshCore", "MeshDiscovery", "MeshMembership", "MeshEngine", "MeshContent"],
        exclude: ["issues.toml"]),
]

let storage = Layer(folder: "Sources/Storage")
targets += [
    storage.library("MeshIdentity", list(trust, basics)),
    storage.compactLibrary("MeshSetup", list(records, ["MeshContent", "MeshIdentity"])),
    storage.library("MeshStore", list(rules, basics, ["MeshContent", "MeshIdentity"])),
    storage.library("MeshSQLite", list(store, basics, ["CStatx", "MeshIdentity"], sqlite)),
    storage.library("MeshPostgres", list(store, basics, ["CLibPQ", "MeshPQ"])),
    storage.library(
        "MeshIndex", list(store, basics, ["CICU", "CSQLiteHeap", "MeshQuery"], sqlite)),
    storage.library(
        "MeshContentStore", list(crypto, basics, ["MeshContent", "MeshIdentity", "MeshStore"])),
    storage.compactLibrary(
        "MeshSchema4", list(store, basics, ["MeshContent", "MeshSQLite"], sqlite)),
]

let client = Layer(folder: "Sources/Client")
targets += [
    client.library("MeshAPI"),
    client.library(
        "MeshClient", list(basics, ["MeshAPI", "MeshTLS"], nio("Core", "Posix", "HTTP1"))),
]

let server = Layer(folder: "Sources/Server")
targets += [
    server.library("MeshTransport", list(trust, ["MeshLink"], nio("Core", "Posix"))),
    server.library(
        "MeshRuntime", list(store, protocols, ["MeshEngine", "MeshContent", "MeshBundle"])),
    server.library(
        "Mesh",
        list(
            store, protocols,
            ["MeshEngine", "MeshHealth", "MeshContent", "MeshQuery", "MeshBackup", "MeshBundle"],
            ["MeshSQLite", "MeshIndex", "MeshContentStore", "MeshIdentity", "MeshSetup"],
            ["MeshAPI", "MeshRuntime", "MeshTransport", "MeshProcess"], basics, logging,
            nio("Core", "Posix"))),
    .target(name: "MeshAssets", path: "Sources/Server/MeshAssets", exclude: ["Console", "Shop"]),
    server.library(
        "MeshHTTP",
        list(
            records, ["MeshContent", "MeshQuery", "Mesh", "MeshAPI", "MeshAssets", "CQRCode"],
            ["MeshHTTPServer", "MeshTLS", "MeshX509"], basics, logging,
            nio("Core", "Posix", "HTTP1"))),
    server.compactLibrary(
        "MeshDaemon",
        list(
            store, ["Mesh", "MeshHTTP", "MeshClient", "MeshSQLite", "MeshIdentity", "MeshSetup"],
            ["MeshAPI", "MeshRuntime", "MeshTLS", "MeshProcess", "CDispatchGuard"],
            ["MeshContent", "MeshHTTPServer"], nio("Core", "Posix", "HTTP1"),
            arguments, logging, signals, basics, ["MeshYAML"])),
    server.library(
        "MeshDaemonPostgres",
        list(["Mesh", "MeshDaemon", "MeshHTTP", "MeshPostgres", "MeshStore"], logging)),
]

let cli = Layer(folder: "Sources/CLI")
targets += [
    cli.library("MeshTable", ["MeshCore"]),
    cli.library("MeshTableIO", ["MeshBasics", "MeshTable", "CExpat", "CICU", "CZip", "CZlib"]),
    cli.compactLibrary(
        "MeshCLI",
        list(
            store, ["MeshBackup", "MeshContent", "MeshDiscovery", "MeshQuery", "MeshIndex"],
            ["MeshSQLite", "MeshIdentity", "MeshSetup", "MeshSchema4", "MeshAPI", "MeshClient"],
            ["MeshTable", "MeshTableIO", "MeshProcess", "MeshX509", "MeshYAML"],
            ["MeshContentStore", "CStatx"], basics, arguments)),
]

let bridge = Layer(folder: "Sources/Bridge")
targets += [
    bridge.library("MeshBridgeCore", list(trust, basics, ["MeshAPI", "MeshQuery", "MeshYAML"])),
    bridge.program(
        "meshbridge",
        list(
            crypto, ["MeshBridgeCore", "MeshClient", "MeshHTTPServer", "MeshTLS", "MeshProcess"],
            ["CCurl", "CLibPQ", "CNATS", "CRabbitMQ", "CRdKafka", "CDispatchGuard"], basics,
            ["MeshPQ"], arguments, signals,
            nio("Core", "Posix", "HTTP1", "TLS"))),
]

let programs = Layer(folder: "Sources/Programs")
let combined: Needs = ["MeshDaemon", "MeshCLI", "MeshProcess"]
targets += [
    programs.program("meshd", list(["MeshDaemon"], postgres)),
    programs.program("meshctl", ["MeshCLI"]),
    // A package installs one of these under both names, because the two share most of their code.
    programs.program("holdfast", combined),
    programs.program("holdfast-postgres", list(combined, ["MeshDaemonPostgres"])),
]

// Nothing below is part of a product.

let simulation = Layer(folder: "Tests/Simulation")
let support = Layer(folder: "Tests/Support")
let node: Needs = list(
    store, protocols, ["MeshEngine", "MeshContent", "MeshSQLite", "MeshRuntime"])
targets += [
    simulation.library("MeshOracle"),
    simulation.library(
        "MeshSimulator",
        list(
            node, ["MeshOracle", "Mesh", "MeshContentStore", "MeshBundle"], basics, sqlite, logging)
    ),
    simulation.program("meshsim", list(["MeshSimulator", "MeshOracle", "MeshCrypto"], arguments)),
    support.library("MeshTesting", list(store, ["MeshContent", "MeshSQLite"], sqlite)),
    support.program("tls-tests", ["MeshX509"]),
    support.program("conformance-driver", ["MeshClient"]),
    support.program("evilpeer", list(store, protocols, ["MeshTransport"], nio("Core", "Posix"))),
    Layer(folder: "tools/benchmarks").program(
        "meshbench", list(node, ["Mesh", "MeshTransport"], sqlite, nio("Core", "Posix"))),
]

let unit = Layer(folder: "Tests/Unit")
let fixtures: Needs = store + ["MeshTesting"]
targets += [
    unit.tests("MeshBasicsTests", ["MeshBasics", "MeshProcess"]),
    unit.tests(
        "LibraryTests",
        list(
            ["meshd", "meshctl", "MeshCLI", "Mesh", "MeshClient", "MeshProcess"],
            ["MeshReplication"], basics, logging)),
    unit.tests("MeshCoreTests", ["MeshCore"]),
    unit.tests("MeshQueryTests", ["MeshCore", "MeshQuery"]),
    unit.tests("MeshBackupTests", list(crypto, ["MeshBackup"])),
    unit.tests("MeshTableTests", ["MeshTable", "MeshTableIO"]),
    unit.tests("MeshBridgeCoreTests", ["MeshAPI", "MeshBridgeCore", "MeshCore"]),
    unit.tests("MeshTrustTests", list(fixtures, ["CSodium"])),
    unit.tests("MeshReplicationTests", fixtures),
    unit.tests("MeshMembershipTests", list(fixtures, ["MeshMembership"])),
    unit.tests("MeshDiscoveryTests", list(fixtures, ["MeshDiscovery"])),
    unit.tests("MeshContentTests", list(fixtures, ["MeshContent"])),
    unit.tests("MeshLinkTests", list(fixtures, ["MeshLink"]), exclude: ["Vectors"]),
    unit.tests("MeshStoreTests", list(fixtures, ["MeshSQLite", "MeshContentStore"], sqlite)),
    unit.tests(
        "MeshRulesTests",
        list(
            fixtures,
            ["MeshSQL", "MeshSQLite", "MeshOracle", "MeshIndex", "MeshQuery", "MeshPostgres"])),
    unit.tests("MeshEngineTests", list(fixtures, protocols, ["MeshEngine", "MeshHealth"])),
    unit.tests(
        "MeshRuntimeTests", list(fixtures, protocols, ["MeshBundle", "MeshEngine", "MeshRuntime"])),
    unit.tests(
        "MeshSimulatorTests",
        list(crypto, basics, ["MeshOracle", "MeshSimulator", "MeshSQL", "MeshTesting"])),
    unit.tests(
        "MeshHTTPTests",
        list(["Mesh", "MeshAPI", "MeshHTTP", "MeshHTTPServer", "MeshHealth"], nio("HTTP1"))),
    unit.tests(
        "MeshServiceTests",
        list(
            fixtures, ["Mesh", "MeshAPI", "MeshHTTP", "MeshSQLite"],
            ["MeshContent", "MeshDiscovery", "MeshEngine", "MeshHealth", "MeshRuntime"],
            ["MeshTransport"], logging, nio("Core", "Posix"))),
    unit.tests(
        "MeshTransportTests",
        list(fixtures, ["MeshLink", "MeshTransport", "Mesh"], logging, nio("Core", "Posix"))),
    unit.tests(
        "VectorTests", list(fixtures, protocols, ["MeshBundle", "MeshContent", "MeshAPI", "Mesh"]),
        exclude: ["Vectors"]),
]

// `tools/build testable` compiles once for all tests. It does not optimise the unit tests and their
// helpers, or the command line, because that takes longer than it saves. The store keeps its
// assertion that no event loop waits for the database.
if Context.environment["HOLDFAST_TESTABLE"] != nil {
    for target in targets where target.swiftSettings != nil {
        let path: String = target.path ?? ""
        let isCold: Bool =
            [unit.folder, support.folder, "tools"].contains { path.starts(with: $0) }
            || ["MeshCLI", "MeshDaemon"].contains(target.name)
        var flags = ["-enable-testing"]
        if isCold { flags.append("-Onone") }
        if target.name == "MeshStore" { flags += ["-assert-config", "Debug"] }
        target.swiftSettings?.append(.unsafeFlags(flags))
    }
}

let package = Package(
    name: "holdfast",
    // For MeshClient, which needs the Synchronization module. The server runs on Linux only.
    platforms: [.macOS(.v15), .iOS(.v18)],
    products: [
        .library(name: "Mesh", targets: ["Mesh"]),
        .library(name: "MeshClient", targets: ["MeshClient"]),
        .executable(name: "meshd", targets: ["meshd"]),
        .executable(name: "meshctl", targets: ["meshctl"]),
        .executable(name: "meshbridge", targets: ["meshbridge"]),
    ],
    traits: [
        // BoringSSL takes a third as long to build as all else.
        .trait(name: "TLS", description: "HTTP over TLS: http.tls.*, and https:// in meshctl"),
        .trait(
            name: "Postgres", description: "The PostgreSQL store in meshd: store.url. Needs libpq"),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.37.6"),
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),
    ],
    targets: targets,
    swiftLanguageModes: [.v6],
    cLanguageStandard: .gnu2x
)
