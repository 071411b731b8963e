// SPDX-License-Identifier: Apache-2.0

public import FoundationEssentials
import Glibc
import MeshBasics

// Without full Foundation, a message would show this error as a dump of its fields. Interpolation
// prefers this protocol to `CustomStringConvertible`, which full Foundation adopts in other builds.
// swift-format-ignore: AvoidRetroactiveConformances
extension CocoaError: @retroactive TextOutputStreamable {
    /// Writes the path and the cause.
    public func write(to target: inout some TextOutputStream) {
        let subject: String = filePath ?? url?.path ?? "a file"
        guard let cause = underlying as? POSIXError else {
            return target.write("\(subject): Foundation error \(code.rawValue)")
        }
        target.write(SystemError(subject, code: cause.code.rawValue).description)
    }
}
