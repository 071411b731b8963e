// SPDX-License-Identifier: Apache-2.0

import CZip
import Glibc
import MeshTable

/// A zip archive, read with libzip.
final class ZipArchive {
    /// The most that one entry may expand to. Entries are streamed, so this bounds time.
    private static let entrySizeMax = 4 << 30

    private final class Entry {
        let handle: OpaquePointer
        private let archive: ZipArchive

        init(_ handle: OpaquePointer, of archive: ZipArchive) {
            self.handle = handle
            self.archive = archive
        }

        deinit { zip_fclose(handle) }
    }

    private let handle: OpaquePointer

    init(_ file: InputFile) throws {
        let descriptor = dup(file.descriptor)
        guard let handle = zip_fdopen(descriptor, 0, nil) else {
            close(descriptor)
            throw TableError("the zip or xlsx file is truncated or corrupt")
        }
        self.handle = handle
    }

    deinit { zip_discard(handle) }

    func contains(_ name: String) -> Bool { zip_name_locate(handle, name, ZIP_FL_NOCASE) >= 0 }

    func stream(of name: String) throws -> ByteStream {
        guard let opened = zip_fopen(handle, name, ZIP_FL_NOCASE) else {
            throw TableError(
                "cannot read \(name) in the workbook: \(String(cString: zip_strerror(handle)))")
        }
        let entry = Entry(opened, of: self)
        var total = 0
        return {
            var chunk = [UInt8](repeating: 0, count: InputFile.chunkSize)
            let count = Int(zip_fread(entry.handle, &chunk, UInt64(InputFile.chunkSize)))
            guard count >= 0 else {
                let reason = String(cString: zip_file_strerror(entry.handle))
                throw TableError("\(name) in the workbook is corrupt: \(reason)")
            }
            total += count
            guard total <= Self.entrySizeMax else {
                throw TableError("\(name) in the workbook expands to more than 4 GiB")
            }
            chunk.removeLast(chunk.count - count)
            return chunk
        }
    }
}
