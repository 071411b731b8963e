// SPDX-License-Identifier: Apache-2.0

import MeshReplication
import MeshSetup

/// The servers and namespaces that a development mesh is created with.
enum DevLayout: Equatable {
    /// Central nodes of one site, each of which can take over every write from another.
    case oneSite(nodes: Int)
    case shop

    var option: String {
        switch self {
        case .oneSite(let nodes): "--nodes \(nodes)"
        case .shop: "--example shop"
        }
    }

    /// The site whose servers are central.
    var centre: String { servers[0].site }

    var servers: [(site: String, name: String)] {
        switch self {
        case .oneSite(let nodes): (1...nodes).map { ("dev", DevDirectory.name(of: $0)) }
        case .shop:
            [
                ("hq", "centre"), ("market", "market-1"), ("market", "market-2"),
                ("harbour", "harbour-1"), ("harbour", "harbour-2"),
            ]
        }
    }

    var namespaces: KeyValuePairs<String, NamespacePolicy> {
        switch self {
        case .oneSite:
            [
                "menu": NamespacePolicy(audience: .all, writers: .central, merge: .register),
                "orders": NamespacePolicy(audience: .site, writers: .site, merge: .log),
                "stock": NamespacePolicy(audience: .site, writers: .site, merge: .counter),
                "products": NamespacePolicy(audience: .all, writers: .central, merge: .fields),
            ]
        case .shop:
            [
                "products": NamespacePolicy(audience: .all, writers: .central, merge: .register),
                "prices": NamespacePolicy(audience: .all, writers: .central, merge: .register),
                "availability": NamespacePolicy(audience: .all, writers: .any, merge: .register),
                "stock": NamespacePolicy(audience: .site, writers: .site, merge: .counter),
                "baskets": NamespacePolicy(audience: .site, writers: .site, merge: .register),
                "sales": NamespacePolicy(audience: .site, writers: .site, merge: .log),
                "returns": NamespacePolicy(audience: .site, writers: .site, merge: .log),
                "photos": NamespacePolicy(audience: .site, writers: .site, merge: .register),
            ]
        }
    }
}
