// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import MeshContentStore
package import NIOCore
internal import Synchronization

package enum ServedFileError: Error {
    /// It is missing or was modified. Its repair has been started.
    case damaged
    /// It could not be opened, for a reason that says nothing about the file.
    case unavailable(String)
}

/// A served file, open for one request. It yields only genuine bytes, even if it is modified
/// meanwhile, and reports any damage for repair.
package struct VerifiedFile: Sendable {
    /// A range of at most this many bytes is read in one piece.
    package static let pieceBytes = ReleaseFile.pieceBytes
    /// A request does not wait for the check of a larger file, which may take minutes.
    private static let awaitedBytesMax = 64 << 20

    private let file: ServedRelease.File
    private let handle: ReleaseFile
    private let queue: ContentQueue

    init(_ file: ServedRelease.File, queue: ContentQueue) throws(ServedFileError) {
        guard !file.isDamaged else { throw .damaged }
        let tree: ServedTree = file.tree
        do throws(ReleaseFile.Failure) {
            handle = try ReleaseFile(
                file.index, of: tree.layout, at: tree.path(file.index), stamps: tree.stamps)
        } catch { throw Self.report(error, of: file, to: queue) }
        self.file = file
        self.queue = queue
    }

    /// Whether the file is unchanged since it was last found intact. If not, call `verify`.
    package var isVerified: Bool { handle.verifiedStamp != nil }

    /// Returns a function that checks with one system call that the verified file is unchanged.
    package func watch() -> (@Sendable () -> Bool)? { handle.watch() }

    /// Checks the whole file. The check of a large one only starts; `read` is safe meanwhile.
    package func verify() async throws {
        guard file.byteCount <= Self.awaitedBytesMax else {
            // `check` has reported damage, and the next request repeats a check that could not run.
            return queue.verifier.start(file.tree.path(file.index)) { _ = check() }
        }
        if let error = await queue.verifier.awaited.perform({ check() }) { throw error }
    }

    private func check() -> ServedFileError? {
        do throws(ReleaseFile.Failure) {
            try handle.verify()
            return nil
        } catch { return Self.report(error, of: file, to: queue) }
    }

    /// Reads a range of at most `pieceBytes`.
    package func read(_ range: Range<Int>) throws(ServedFileError) -> ByteBuffer {
        var (cursor, piece) = (ReleaseFile.Cursor(range), ByteBuffer())
        try read(&cursor, into: &piece)
        // The response may be cached, and must not hold on to space that it does not use.
        return range.count == file.byteCount ? piece : ByteBuffer(bytes: piece.readableBytesView)
    }

    /// Reads a range piece by piece. Blocks on the disk.
    package func read(
        _ range: Range<Int>, into consume: (ByteBuffer) async throws -> Void
    ) async throws {
        // One buffer serves every piece, because each allocation of this size costs page faults.
        var (cursor, piece) = (ReleaseFile.Cursor(range), ByteBuffer())
        while try read(&cursor, into: &piece) { try await consume(piece) }
    }

    /// - Returns: false at the end of the range.
    @discardableResult
    private func read(
        _ cursor: inout ReleaseFile.Cursor, into piece: inout ByteBuffer
    ) throws(ServedFileError) -> Bool {
        piece.clear(minimumCapacity: handle.spaceBytes)
        do throws(ReleaseFile.Failure) {
            let found: Range<Int>? = try piece.withVeryUnsafeMutableBytes {
                space throws(ReleaseFile.Failure) in try handle.read(&cursor, into: space)
            }
            piece.moveWriterIndex(to: found?.upperBound ?? 0)
            piece.moveReaderIndex(to: found?.lowerBound ?? 0)
            return found != nil
        } catch { throw Self.report(error, of: file, to: queue) }
    }

    private static func report(
        _ failure: ReleaseFile.Failure, of file: ServedRelease.File, to queue: ContentQueue
    ) -> ServedFileError {
        if case .unavailable(let reason) = failure { return .unavailable(reason) }
        queue.reportCorrupt(file: file.index, of: file.tree.manifest)
        return .damaged
    }
}

/// Runs the checks of served files, apart from the content queue, which a download may keep busy.
final class FileVerifier: Sendable {
    /// Each waiting check holds a file descriptor.
    private static let backgroundMax = 16

    let awaited = DispatchQueue(label: "mesh.content.verify")
    private let background = DispatchQueue(label: "mesh.content.verify.large")
    private let started = Mutex<Set<String>>([])

    /// Starts a check, unless one of that path or too many others are waiting.
    func start(_ path: String, _ check: @escaping @Sendable () -> Void) {
        guard started.withLock({ $0.count < Self.backgroundMax && $0.insert(path).inserted }) else {
            return
        }
        background.async {
            check()
            self.started.withLock { _ = $0.remove(path) }
        }
    }
}
