// swift-tools-version: 6.2
// SPDX-License-Identifier: Apache-2.0
import PackageDescription

let package = Package(
    name: "consumer",
    dependencies: [.package(url: Context.environment["HOLDFAST_URL"] ?? "", from: "0.2.0")],
    targets: [
        .executableTarget(
            name: "consumer", dependencies: [.product(name: "MeshClient", package: "holdfast")]),
        .executableTarget(
            name: "embedder", dependencies: [.product(name: "Mesh", package: "holdfast")]),
    ]
)
