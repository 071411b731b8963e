// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// The products and the files of the example shop.
package struct ShopAssets: Sendable {
    /// An entry of `products.json`.
    package struct Product: Decodable, Sendable {
        package let name: String
        package let colour: String
        /// The colour in CSS notation.
        package let swatch: String
        package let sizes: [String]
        package let cents: Int
        /// The first delivery by site, in the order of `sizes`.
        package let stock: [String: [Int64]]
        /// The ID of an outline in `picture.svg`.
        let shape: String

        /// The key of the product's record.
        package var key: String { "\(shape)-\(colour.lowercased())" }
        /// The path of the product's picture in the release.
        package var picture: String { "pictures/\(key).svg" }
    }

    package let products: [Product]

    /// Decodes the embedded product list.
    package init() throws {
        products = try JSONDecoder().decode(
            [Product].self, from: Data(PackageResources.products_json))
    }

    /// The page and the generated pictures, by path. `Package.swift` lists the page too.
    package var files: [String: [UInt8]] {
        var files: [String: [UInt8]] = [
            "index.html": PackageResources.index_html,
            "shop.css": PackageResources.shop_css,
            "site.js": PackageResources.site_js,
            "catalogue.js": PackageResources.catalogue_js,
            "till.js": PackageResources.till_js,
            "receipts.js": PackageResources.receipts_js,
            "view.js": PackageResources.view_js,
            "worker.js": PackageResources.worker_js,
            "demo.js": PackageResources.demo_js,
            "demo.css": PackageResources.demo_css,
        ]
        let template = String(decoding: PackageResources.picture_svg, as: UTF8.self)
        for product in products {
            let picture: String = template.replacing("$shape", with: product.shape)
                .replacing("$swatch", with: product.swatch)
            files[product.picture] = Array(picture.utf8)
        }
        return files
    }
}
