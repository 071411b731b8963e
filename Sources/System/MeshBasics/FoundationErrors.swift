// SPDX-License-Identifier: Apache-2.0

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
    internal import Glibc
#else
    internal import Foundation
#endif

extension SystemError {
    fileprivate var posixCode: POSIXErrorCode { POSIXErrorCode(rawValue: code) ?? .EIO }
    package var posixError: any Error { POSIXError(posixCode) }
}

/// Reports the failure of a file as a `CocoaError`, which callers of a public API can catch.
package func withCocoaErrors<Value>(writing: Bool, _ body: () throws -> Value) throws -> Value {
    do { return try body() } catch let error as SystemError {
        let cause = POSIXError(error.posixCode)
        let code: CocoaError.Code =
            switch cause.code {
            case .ENOENT: writing ? .fileNoSuchFile : .fileReadNoSuchFile
            case .EPERM, .EACCES: writing ? .fileWriteNoPermission : .fileReadNoPermission
            case _ where error.isOutOfSpace: .fileWriteOutOfSpace
            default: writing ? .fileWriteUnknown : .fileReadUnknown
            }
        throw CocoaError(code, userInfo: ["NSFilePath": error.subject, "NSUnderlyingError": cause])
    }
}
