// SPDX-License-Identifier: Apache-2.0

#if canImport(FoundationEssentials)
    internal import FoundationEssentials
#else
    internal import Foundation
#endif

/// A file that is read piece by piece as it is sent.
struct FileUpload: Sendable {
    private static let pieceBytes: Int = 256 << 10

    let size: Int
    private let path: String
    private let handle: FileHandle

    init(path: String) throws {
        let handle: FileHandle = try FileHandle(forReadingFrom: URL(fileURLWithPath: path))
        size = Int(clamping: try handle.seekToEnd())
        self.handle = handle
        self.path = path
    }

    /// Reads the disk, so it must not run on an event loop.
    func piece(at offset: Int) throws -> [UInt8] {
        var bytes: [UInt8] = Array(repeating: 0, count: min(Self.pieceBytes, size - offset))
        let wanted: Int = bytes.count
        let count: Int = pread(handle.fileDescriptor, &bytes, wanted, off_t(offset))
        guard count > 0 else {
            let reason: String =
                count == 0 ? "it shrank during the upload" : String(cString: strerror(errno))
            throw ClientError.unexpected("cannot read \(path): \(reason)")
        }
        bytes.removeLast(wanted - count)
        return bytes
    }
}
