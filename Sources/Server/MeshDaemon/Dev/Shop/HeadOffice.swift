// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshClient
import MeshIdentity
import MeshSetup

/// Loads the example shop's page, products, stock and tokens, unless an earlier start has done so.
struct HeadOffice {
    private struct Listing: Encodable {
        let name: String
        let colour: String
        let swatch: String
        let sizes: [String]
        let picture: String
    }

    private struct Price: Encodable {
        let product: String
        let cents: Int
        let from: String
    }

    /// The tokens that each shop has, by name.
    enum Token: String, CaseIterable {
        case kiosk
        /// The public token in the QR code, which a phone exchanges for one of its own.
        case invitation

        var grants: [String] {
            let catalogue: [String] = ["products:r", "prices:r", "availability:r"]
            return switch self {
            case .kiosk: catalogue + ["stock:w", "baskets:w", "sales:a", "returns:a", "photos:w"]
            case .invitation:
                catalogue + [
                    "baskets:o+1h:wanted/{name}/", "baskets:r:holds/{name}/", "_delegate:w",
                ]
            }
        }
    }

    static let channel: String = "shop"

    let centre: NodeClient
    let directory: DevDirectory
    let assets: ShopAssets

    /// The folder with a copy of the page, for the user to edit and publish.
    var pageFolder: String { directory.path + "/page" }

    func publishPage() async throws {
        guard try await centre.latestRelease(Self.channel) == nil else { return }
        let files: [String: [UInt8]] = assets.files
        try makePrivate(pageFolder + "/pictures")
        for (path, bytes) in files {
            try Data(bytes).write(to: URL(fileURLWithPath: "\(pageFolder)/\(path)"))
        }
        try await DevPublisher(channel: Self.channel, directory: directory)
            .publish(files, through: centre)
    }

    func loadCatalogue() async throws {
        guard try await centre.list("products", limit: 1).records.isEmpty else { return }
        _ = try await centre.defineIndex(
            IndexView(namespace: "sales", fields: ["at"], text: [], parts: "words"))
        var writes: [BatchWrite] = []
        for product in assets.products {
            let listing = Listing(
                name: product.name, colour: product.colour, swatch: product.swatch,
                sizes: product.sizes, picture: product.picture)
            let price = Price(product: product.key, cents: product.cents, from: Self.time(in: -60))
            writes.append(try Self.put(listing, in: "products", key: product.key))
            writes.append(try Self.put(price, in: "prices", key: product.key + "/regular"))
        }
        _ = try await centre.batch(BatchRequest(writes: writes))
    }

    func deliverStock(to shop: String) async throws {
        guard try await centre.list("stock", limit: 1, site: shop).records.isEmpty else { return }
        var writes: [BatchWrite] = []
        for product in assets.products {
            for (size, count) in zip(product.sizes, product.stock[shop] ?? []) where count > 0 {
                writes.append(BatchWrite(op: "increment", key: "\(product.key)/\(size)", by: count))
            }
        }
        _ = try await centre.batch(
            BatchRequest(namespace: "stock", site: shop, writes: writes),
            idempotencyKey: "first-delivery/" + shop)
    }

    /// Takes a quarter off the first product after a delay. This replaces the previous offer.
    func scheduleOffer(in seconds: TimeInterval) async throws {
        guard let product = assets.products.first else { return }
        let price = Price(
            product: product.key, cents: product.cents * 3 / 4, from: Self.time(in: seconds))
        _ = try await centre.put("prices", product.key + "/offer", json: price)
    }

    /// Servers store only the hash of a token's secret, so a file keeps the secret.
    func secret(of token: Token, at shop: String) async throws -> String {
        let name: String = token.rawValue
        let path: String = "\(directory.keys)/\(name)-\(shop).token"
        if try await centre.tokens(site: shop).tokens.contains(where: { $0.name == name }) {
            if let saved = FileManager.default.contents(atPath: path) {
                return String(decoding: saved, as: UTF8.self)
            }
            try await centre.revokeToken(name, site: shop)
        }
        let wanted = TokenView(name: name, allow: token.grants)
        guard let secret = try await centre.makeToken(wanted, site: shop).secret else {
            throw SetupError("the centre returned a token without its secret")
        }
        try DataDirectory.write(Array(secret.utf8), to: path, mode: 0o600)
        return secret
    }

    private static func time(in seconds: TimeInterval) -> String {
        Date(timeIntervalSinceNow: seconds).ISO8601Format()
    }

    private static func put(_ value: some Encodable, in namespace: String, key: String) throws
        -> BatchWrite
    {
        BatchWrite(
            op: "put", namespace: namespace, key: key, contentType: "application/json",
            text: String(decoding: try JSONEncoder().encode(value), as: UTF8.self))
    }
}
