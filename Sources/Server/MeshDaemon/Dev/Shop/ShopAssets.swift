// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import MeshHTTP

/// The products and the files of the example shop.
struct ShopAssets: Sendable {
    /// An entry of `products.json`.
    struct Product: Decodable, Sendable {
        let name: String
        let colour: String
        /// The colour in CSS notation.
        let swatch: String
        let sizes: [String]
        let cents: Int
        /// The first delivery by site, in the order of `sizes`.
        let stock: [String: [Int64]]
        /// The ID of an outline in `picture.svg`.
        let shape: String

        var key: String { "\(shape)-\(colour.lowercased())" }
        /// The path of the product's picture in the release.
        var picture: String { "pictures/\(key).svg" }
    }

    let products: [Product]

    init() throws {
        products = try JSONDecoder().decode(
            [Product].self, from: Data(Self.source("products.json")))
    }

    /// The page and the generated pictures, by path.
    var files: [String: [UInt8]] {
        var files = EmbeddedFiles.shopPage
        let template = String(decoding: Self.source("picture.svg"), as: UTF8.self)
        for product in products {
            let picture: String = template.replacing("$shape", with: product.shape)
                .replacing("$swatch", with: product.swatch)
            files[product.picture] = Array(picture.utf8)
        }
        return files
    }

    private static func source(_ name: String) -> [UInt8] {
        guard let bytes = EmbeddedFiles.shopProducts[name] else {
            preconditionFailure("MeshAssets.c does not list \(name)")
        }
        return bytes
    }
}
