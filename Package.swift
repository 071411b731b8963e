// swift-tools-version: 6.2
// SPDX-License-Identifier: Apache-2.0
import PackageDescription

let settings: [SwiftSetting] = [
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
    .treatAllWarnings(as: .error),
]

// Addresses of functions are bound at the start and cannot be written after it (full RELRO).
let hardened: [LinkerSetting] = [.unsafeFlags(["-Xlinker", "-z", "-Xlinker", "now"])]

func target(_ name: String, _ dependencies: [Target.Dependency] = []) -> Target {
    .target(name: name, dependencies: dependencies, exclude: [], swiftSettings: settings)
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
        .package(url: "https://github.com/jpsim/Yams", from: "6.2.2"),
        .package(url: "https://github.com/groue/GRDB.swift", from: "7.10.0"),
    ],
    targets: [
        // Below the line: values and functions. No async, clock, chance, log, socket, Foundation.
        .systemLibrary(name: "CSodium", providers: [.apt(["libsodium-dev"])]),
        .systemLibrary(name: "CZstd", providers: [.apt(["libzstd-dev"])]),
        .systemLibrary(name: "CZlib", providers: [.apt(["zlib1g-dev"])]),
        .target(name: "CRE2", linkerSettings: [.linkedLibrary("re2")]),
        .systemLibrary(name: "CZip", providers: [.apt(["libzip-dev"])]),
        .systemLibrary(name: "CExpat", providers: [.apt(["libexpat1-dev"])]),
        target("MeshCore"),
        target("MeshTable", ["MeshCore"]),
        target("MeshCrypto", ["CSodium", "MeshCore"]),
        target("MeshTrust", ["MeshCore", "MeshCrypto"]),
        target("MeshBackup", ["MeshCore", "MeshCrypto"]),
        target("MeshReplication", ["MeshCore", "MeshCrypto", "MeshTrust"]),
        target(
            "MeshRules", ["MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication", "MeshContent"]),
        target("MeshLink", ["CZstd", "MeshCore", "MeshCrypto", "MeshTrust"]),
        target("MeshDiscovery", ["MeshCore", "MeshCrypto"]),
        target("MeshMembership", ["MeshCore", "MeshCrypto"]),
        target("MeshContent", ["MeshCore", "MeshCrypto", "MeshTrust"]),
        target(
            "MeshEngine",
            [
                "MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication", "MeshLink",
                "MeshDiscovery", "MeshMembership",
            ]),
        target(
            "MeshHealth",
            ["MeshCore", "MeshDiscovery", "MeshMembership", "MeshEngine", "MeshContent"]),
        target("MeshQuery", ["CRE2", "MeshCore"]),
        // Judges what servers show from what apps did alone; shares nothing with what it judges.
        target("MeshOracle"),
        // Above the line: async, sockets, disks, clocks.
        // It replaces a function of libc, so only programs may depend on it.
        .target(name: "CDispatchGuard"),
        target("MeshProcess"),
        target("MeshTableIO", ["CExpat", "CZip", "CZlib", "MeshTable"]),
        target("MeshIdentity", ["MeshCore", "MeshCrypto", "MeshTrust"]),
        target(
            "MeshStore",
            [
                "MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication", "MeshContent",
                "MeshRules", "MeshIdentity",
            ]),
        target(
            "MeshSQLite",
            [
                "MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication", "MeshRules",
                "MeshIdentity", "MeshStore",
                .product(name: "GRDB", package: "GRDB.swift"),
                .product(name: "GRDBSQLite", package: "GRDB.swift"),
            ]),
        target(
            "MeshPostgres",
            [
                "CLibPQ", "MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication", "MeshRules",
                "MeshStore",
            ]),
        target("MeshContentStore", ["MeshCore", "MeshCrypto", "MeshContent", "MeshStore"]),
        target(
            "MeshTransport",
            [
                "MeshCore", "MeshCrypto", "MeshTrust", "MeshLink",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ]),
        target(
            "Mesh",
            [
                "MeshBackup",
                "MeshAPI", "MeshQuery", "MeshIndex",
                "MeshIdentity", "MeshProcess", "MeshSQLite", "MeshContentStore",
                "MeshCore", "MeshCrypto", "MeshTrust", "MeshRules", "MeshReplication", "MeshLink",
                "MeshDiscovery", "MeshMembership", "MeshContent", "MeshEngine", "MeshStore",
                "MeshTransport", "MeshHealth",
                .product(name: "Logging", package: "swift-log"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ]),
        target(
            "MeshSimulator",
            [
                "MeshSQLite", "MeshContent",
                "MeshCore", "MeshCrypto", "MeshTrust", "MeshRules", "MeshReplication", "MeshLink",
                "MeshDiscovery", "MeshMembership", "MeshEngine", "MeshStore", "MeshOracle", "Mesh",
                .product(name: "GRDBSQLite", package: "GRDB.swift"),
            ]),
        .target(
            name: "CICU", linkerSettings: [.linkedLibrary("icui18n"), .linkedLibrary("icuuc")]),
        target(
            "MeshIndex",
            [
                "CICU",
                "MeshCore", "MeshCrypto", "MeshReplication", "MeshRules", "MeshQuery", "MeshStore",
                .product(name: "GRDBSQLite", package: "GRDB.swift"),
                .product(name: "GRDB", package: "GRDB.swift"),
            ]),
        target("MeshSetup", ["MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication"]),
        target(
            "MeshSchema4",
            [
                "MeshSQLite",
                "MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication", "MeshRules",
                "MeshContent", "MeshStore",
                .product(name: "GRDB", package: "GRDB.swift"),
            ]),
        target("MeshAPI"),
        target(
            "MeshTLS",
            [
                .product(name: "NIOCore", package: "swift-nio"),
                .product(
                    name: "NIOSSL", package: "swift-nio-ssl", condition: .when(traits: ["TLS"])),
            ]),
        target(
            "MeshHTTPServer",
            [
                "CZstd", "CZlib", .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
            ]),
        .target(
            name: "MeshConsole", exclude: ["Assets/types.d.ts"],
            resources: [
                "index.html", "console.css", "icon.svg", "access.js", "api.js", "chart.js",
                "conflicts.js", "connectors.js", "content.js", "data.js", "diagnosis.js", "dom.js",
                "events.js", "fleet.js", "format.js", "issues.js", "main.js", "page.js",
                "record.js", "session.js", "site.js", "sql.js", "summary.js", "topology.js",
                "values.js", "widgets.js",
            ].map { .embedInCode("Assets/" + $0) }, swiftSettings: settings),
        .target(
            name: "MeshHTTP",
            dependencies: [
                "MeshConsole",
                "Mesh", "MeshAPI", "MeshHTTPServer", "MeshTLS",
                // For the value types that requests name.
                "MeshCore", "MeshTrust", "MeshReplication", "MeshContent", "MeshQuery",
                "MeshCrypto",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "Logging", package: "swift-log"),
            ], resources: [.embedInCode("client.js")], swiftSettings: settings),
        target(
            "MeshClient",
            [
                "MeshAPI", "MeshTLS", .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
            ]),
        // The programs.
        .executableTarget(
            name: "meshd",
            dependencies: [
                "CDispatchGuard", "MeshIdentity", "MeshProcess", "MeshSQLite",
                "Mesh", "MeshHTTP", "MeshStore", "MeshCore", "MeshCrypto", "MeshTrust",
                "MeshReplication", "MeshRules", "MeshSetup", "MeshTLS", "MeshClient",
                .target(name: "MeshPostgres", condition: .when(traits: ["Postgres"])),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
                .product(name: "Yams", package: "Yams"),
                .product(name: "Logging", package: "swift-log"),
                .product(name: "UnixSignals", package: "swift-service-lifecycle"),
            ], swiftSettings: settings, linkerSettings: hardened),
        .executableTarget(
            name: "meshctl",
            dependencies: [
                "MeshAPI", "MeshBackup", "MeshSQLite", "MeshRules",
                "MeshTable", "MeshTableIO",
                "MeshIdentity", "MeshProcess",
                "MeshClient", "MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication",
                "MeshContent", "MeshStore", "MeshQuery", "MeshSetup", "MeshSchema4",
                "MeshDiscovery",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ], swiftSettings: settings, linkerSettings: hardened),
        // Connectors. Only meshbridge links the broker libraries; MeshPostgres also uses libpq.
        .systemLibrary(name: "CLibPQ", providers: [.apt(["libpq-dev"])]),
        .systemLibrary(name: "CNATS", providers: [.apt(["libnats-dev"])]),
        .systemLibrary(name: "CRabbitMQ", providers: [.apt(["librabbitmq-dev"])]),
        .systemLibrary(name: "CRdKafka", providers: [.apt(["librdkafka-dev"])]),
        target(
            "MeshBridgeCore",
            ["MeshAPI", "MeshCore", "MeshCrypto", .product(name: "Yams", package: "Yams")]),
        .executableTarget(
            name: "meshbridge",
            dependencies: [
                "CLibPQ", "CNATS", "CRabbitMQ", "CRdKafka", "MeshBridgeCore", "MeshClient",
                "CDispatchGuard", "MeshCore", "MeshCrypto", "MeshHTTPServer", "MeshProcess",
                "MeshTLS",
                .product(name: "NIOTLS", package: "swift-nio"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
                .product(name: "NIOHTTP1", package: "swift-nio"),
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
                .product(name: "UnixSignals", package: "swift-service-lifecycle"),
            ], swiftSettings: settings, linkerSettings: hardened),
        .testTarget(
            name: "MeshBridgeCoreTests", dependencies: ["MeshAPI", "MeshBridgeCore"],
            swiftSettings: settings),
        // Tools of this repository.
        .executableTarget(
            name: "meshbench",
            dependencies: [
                "MeshSQLite",
                "MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication", "MeshRules",
                "MeshContent", "MeshLink", "MeshDiscovery", "MeshMembership", "MeshEngine",
                "MeshStore", "MeshTransport", "Mesh",
                .product(name: "GRDB", package: "GRDB.swift"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ], path: "tools/meshbench", swiftSettings: settings),
        .executableTarget(
            name: "meshsim",
            dependencies: [
                "MeshSimulator", "MeshCrypto",
                .product(name: "ArgumentParser", package: "swift-argument-parser"),
            ], path: "tools/simulator", swiftSettings: settings),
        // What the tests share, and the tests.
        .executableTarget(
            name: "evilpeer",
            dependencies: [
                "MeshCore", "MeshCrypto", "MeshTrust", "MeshLink", "MeshMembership",
                "MeshReplication", "MeshStore", "MeshTransport",
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ], path: "Tests/EvilPeer", swiftSettings: settings),
        .target(
            name: "MeshTesting",
            dependencies: [
                "MeshSQLite",
                "MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication", "MeshRules", "MeshStore",
                .product(name: "GRDBSQLite", package: "GRDB.swift"),
            ],
            path: "Tests/MeshTesting", swiftSettings: settings),
        .testTarget(
            name: "MeshCoreTests", dependencies: ["MeshCore"],
            swiftSettings: settings),
        .testTarget(
            name: "MeshQueryTests", dependencies: ["MeshCore", "MeshQuery"],
            swiftSettings: settings),
        .testTarget(name: "MeshBackupTests", dependencies: ["MeshBackup"], swiftSettings: settings),
        .testTarget(name: "MeshTableTests", dependencies: ["MeshTable"], swiftSettings: settings),
        .testTarget(
            name: "MeshTrustTests",
            dependencies: ["MeshTesting", "CSodium", "MeshCore", "MeshCrypto", "MeshTrust"],
            swiftSettings: settings),
        .testTarget(
            name: "MeshReplicationTests",
            dependencies: [
                "MeshTesting", "MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication",
            ],
            swiftSettings: settings),
        .testTarget(
            name: "MeshLinkTests",
            dependencies: [
                "MeshTesting", "MeshCore", "MeshCrypto", "MeshTrust", "MeshLink", "MeshStore",
            ],
            exclude: ["Vectors"], swiftSettings: settings),
        .testTarget(
            name: "MeshStoreTests",
            dependencies: [
                "MeshSQLite", "MeshContentStore",
                "MeshTesting", "MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication",
                "MeshRules",
                "MeshStore",
            ],
            swiftSettings: settings),
        .testTarget(
            name: "MeshRulesTests",
            dependencies: [
                "MeshSQLite",
                "MeshTesting", "MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication",
                "MeshRules", "MeshStore", "MeshOracle",
                .target(name: "MeshPostgres", condition: .when(traits: ["Postgres"])),
            ],
            swiftSettings: settings),
        .testTarget(
            name: "MeshMembershipTests",
            dependencies: ["MeshTesting", "MeshCore", "MeshCrypto", "MeshMembership"],
            swiftSettings: settings),
        .testTarget(
            name: "MeshDiscoveryTests", dependencies: ["MeshTesting", "MeshCore", "MeshDiscovery"],
            swiftSettings: settings),
        .testTarget(
            name: "MeshContentTests",
            dependencies: [
                "MeshTesting", "MeshCore", "MeshCrypto", "MeshTrust", "MeshContent", "MeshStore",
            ],
            swiftSettings: settings),
        .testTarget(
            name: "MeshEngineTests",
            dependencies: [
                "MeshTesting", "MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication",
                "MeshRules", "MeshLink",
                "MeshMembership", "MeshStore", "MeshEngine", "MeshDiscovery", "MeshHealth",
            ], swiftSettings: settings),
        .testTarget(
            name: "MeshHTTPTests",
            dependencies: [
                "Mesh", "MeshAPI", "MeshHTTP", "MeshHTTPServer", "MeshHealth",
                .product(name: "NIOHTTP1", package: "swift-nio"),
            ],
            swiftSettings: settings),
        .testTarget(
            name: "MeshSimulatorTests",
            dependencies: ["MeshCore", "MeshCrypto", "MeshOracle", "MeshSimulator"],
            swiftSettings: settings),
        .testTarget(
            name: "MeshTransportTests",
            dependencies: [
                "MeshTesting", "MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication",
                "MeshRules", "MeshLink",
                "MeshStore", "MeshTransport", "Mesh",
                .product(name: "Logging", package: "swift-log"),
                .product(name: "NIOCore", package: "swift-nio"),
                .product(name: "NIOPosix", package: "swift-nio"),
            ], swiftSettings: settings),
        .testTarget(
            name: "ProgramTests",
            dependencies: [
                "meshd", "meshctl", "evilpeer", "MeshClient", "Mesh",
                .product(name: "Logging", package: "swift-log"),
            ],
            swiftSettings: settings),
        .testTarget(
            name: "VectorTests",
            dependencies: [
                "MeshTesting", "MeshCore", "MeshCrypto", "MeshTrust", "MeshReplication", "MeshLink",
                "MeshDiscovery", "MeshMembership", "MeshContent", "MeshRules", "MeshStore",
                "MeshAPI", "Mesh",
            ], exclude: ["Vectors"], swiftSettings: settings),
    ],
    swiftLanguageModes: [.v6]
)
