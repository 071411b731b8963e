// SPDX-License-Identifier: Apache-2.0

package import MeshTrust

/// Why a bundle cannot be written, or read any further.
package enum BundleError: Error, Equatable, CustomStringConvertible {
    case notABundle
    case otherMesh
    case noKey
    case truncated
    case corrupt(String)
    /// The reader has to adopt this root document before it can verify the bundle.
    case newerRoot(RootDocument)
    case refused(String)

    package var description: String {
        switch self {
        case .notABundle: "the file is not a bundle, or a newer version of Holdfast wrote it"
        case .otherMesh: "the bundle belongs to another mesh"
        case .noKey:
            "the bundle is encrypted for other servers, or with a mesh secret that this server lacks; if it is meant for this site, export it again with --new-server, or first export a bundle here and import it at the other end"
        case .truncated: "the bundle is truncated; copy or export it again"
        case .corrupt(let cause):
            "the bundle is altered or corrupt (\(cause)); copy or export it again"
        case .newerRoot(let root): "the bundle needs version \(root.version) of the root document"
        case .refused(let reason): reason
        }
    }
}
