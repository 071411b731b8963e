// SPDX-License-Identifier: Apache-2.0

package import MeshReplication
internal import MeshRules

/// An amount of work for the store's writer.
package struct WriteSize: Equatable, Sendable {
    package static let zero: WriteSize = WriteSize(rows: 0, bytes: 0)

    /// Each record and each of a peer's commits counts as one row.
    var rows: Int
    var bytes: Int

    package var isBulk: Bool { !fits(in: StoreLimits.smallWrite) }

    /// Adds `size` unless the sum would exceed `limit`. A job cannot be split, so the first always
    /// fits.
    package mutating func add(_ size: WriteSize, within limit: WriteSize) -> Bool {
        let sum = WriteSize(rows: rows + size.rows, bytes: bytes + size.bytes)
        guard self == .zero || sum.fits(in: limit) else { return false }
        self = sum
        return true
    }

    private func fits(in limit: WriteSize) -> Bool { rows <= limit.rows && bytes <= limit.bytes }
}

extension WriteSize {
    package init(_ commits: some Sequence<Commit>) {
        self = .zero
        for commit in commits {
            rows += 1 + commit.records.count
            bytes += commit.records.reduce(0) { $0 + $1.count }
        }
    }

    init(_ request: WriteRequest) {
        self.init(
            rows: request.count,
            bytes: request.others.reduce(Self.bytes(of: request.first)) { $0 + Self.bytes(of: $1) })
    }

    private static func bytes(of part: WriteRequest.Part) -> Int {
        part.writes.reduce(0) { total, write in
            switch write.effect {
            case .put(_, let body), .patch(let body): total + body.count
            case .delete, .increment: total
            }
        }
    }
}
