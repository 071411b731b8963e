// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import GRDB

extension DatabasePool {
    /// Opens every reading connection now. Later, that could block on a frozen file system or fail
    /// for lack of descriptors.
    func openReaders() throws { try holdReaders(configuration.maximumReaderCount) }

    /// GRDB lends one connection per dispatch queue, and opens another only while all are lent.
    private func holdReaders(_ count: Int) throws {
        guard count > 0 else { return }
        try unsafeRead { _ in
            try DispatchQueue(label: "mesh.store.opening").sync { try holdReaders(count - 1) }
        }
    }
}

extension Database {
    /// Moves a read mark to the latest commit, which readers may not do (see `WALIndex`).
    ///
    /// A failure is harmless: an older mark only delays a checkpoint until its readers finish.
    func advanceReadMark() { try? run("PRAGMA user_version") }
}
