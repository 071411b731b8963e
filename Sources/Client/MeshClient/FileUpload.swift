// SPDX-License-Identifier: Apache-2.0

internal import MeshBasics

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// A file that is read piece by piece as it is sent.
struct FileUpload: Sendable {
    private static let pieceBytes: Int = 256 << 10

    let size: Int
    var didRead: (@Sendable (Int) -> Void)?
    private let path: String
    private let file: SystemFile

    init(path: String) throws {
        (file, size) = try withCocoaErrors(writing: false) {
            let file = try SystemFile(path)
            return (file, try file.seekToEnd())
        }
        self.path = path
    }

    /// Reads the disk, so it must not run on an event loop.
    func piece(at offset: Int) throws -> [UInt8] {
        do {
            let bytes: [UInt8] = try file.read(
                upTo: min(Self.pieceBytes, size - offset), at: offset)
            didRead?(bytes.count)
            guard bytes.isEmpty else { return bytes }
            throw ClientError.unexpected("cannot read \(path): it shrank during the upload")
        } catch let error as SystemError { throw ClientError.unexpected("cannot read \(error)") }
    }
}
