// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import MeshAssets

/// The contents of the files that `MeshAssets.c` lists, by file name.
package enum EmbeddedFiles {
    static var console: [String: [UInt8]] { read(mesh_console_assets) }
    static var client: [String: [UInt8]] { read(mesh_client_assets) }
    package static var shopPage: [String: [UInt8]] { read(mesh_shop_page_assets) }
    package static var shopProducts: [String: [UInt8]] { read(mesh_shop_product_assets) }

    private static func read(_ list: UnsafePointer<MeshAsset>) -> [String: [UInt8]] {
        var files: [String: [UInt8]] = [:]
        var entry = list
        while let name = entry.pointee.name {
            let text = entry.pointee.text
            files[String(cString: name)] = Array(
                UnsafeBufferPointer(start: text, count: strlen(text)))
            entry += 1
        }
        return files
    }
}
