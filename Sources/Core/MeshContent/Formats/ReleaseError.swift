// SPDX-License-Identifier: Apache-2.0

package import MeshCore

/// Why a publisher delegation, a release, a manifest or a chunk was rejected and not stored.
package enum ReleaseError: Error, Hashable {
    /// The named kind of document could not be decoded.
    case malformed(String, WireError)
    case badSignature
    case belowThreshold(Int, of: Int)
    /// The release's channel or number conflicts with its delegation or its rollback.
    case wrongChannel
    /// An unsafe file path, and the reason.
    case badPath(String, String)
}

extension ReleaseError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .malformed(let what, let error): "the \(what) is malformed: \(error)"
        case .badSignature: "a signature does not verify"
        case .belowThreshold(let count, let threshold):
            "\(count) keys have signed; \(threshold) must"
        case .wrongChannel: "the release is not for this channel"
        case .badPath(let path, let reason): "'\(path)': \(reason)"
        }
    }
}
