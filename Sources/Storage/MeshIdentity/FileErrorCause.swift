// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import MeshBasics

/// Why a call of `FileManager` has failed, in the words of the operating system.
///
/// For most causes, Foundation's own description is only the number of a `CocoaError`.
package func causeOfFileError(_ error: any Error) -> String {
    guard let posix = (error as? CocoaError)?.underlying as? POSIXError else {
        return (error as? SystemError)?.cause ?? "\(error)"
    }
    return String(cString: strerror(posix.code.rawValue))
}
