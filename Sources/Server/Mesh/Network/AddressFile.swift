// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Glibc
internal import Logging
internal import MeshIdentity
internal import MeshLink
internal import Synchronization

/// Keeps the last working addresses of dialled names across restarts. It is a plain file, because
/// an encrypted server needs it to fetch its key before it can read its records.
final class AddressFile: Sendable {
    private let path: String
    private let logger: Logger
    private let saved = Mutex(AddressCache())

    init(_ directory: DataDirectory, logger: Logger) {
        path = directory.path + "/addresses"
        self.logger = logger
    }

    /// Blocks on the disk. An unusable file is logged and counts as empty.
    func load() -> AddressCache {
        guard FileManager.default.fileExists(atPath: path) else { return AddressCache() }
        do {
            let cache = try AddressCache(decoding: try read())
            saved.withLock { $0 = cache }
            return cache
        } catch {
            logger.log(
                .addressCacheFailed, "Ignoring the last working addresses in \(path): \(error)")
            return AddressCache()
        }
    }

    /// Reads one byte more than a valid file has, so that the decoder can refuse a longer one.
    private func read() throws(DirectoryError) -> [UInt8] {
        let descriptor: CInt = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw .unusable(String(cString: strerror(errno))) }
        defer { close(descriptor) }
        var bytes: [UInt8] = Array(repeating: 0, count: AddressCache.byteCountMax + 1)
        let count: Int = pread(descriptor, &bytes, bytes.count, 0)
        guard count >= 0 else { throw .unusable(String(cString: strerror(errno))) }
        return Array(bytes.prefix(count))
    }

    /// Blocks on the disk if the cache differs from the file. The next call repeats a failed write.
    func save(_ cache: AddressCache) {
        guard saved.withLock({ $0 != cache }) else { return }
        do {
            try DataDirectory.write(cache.encoded, to: path, mode: 0o600)
            saved.withLock { $0 = cache }
        } catch {
            logger.log(.addressCacheFailed, "Cannot save the last working addresses: \(error)")
        }
    }
}
