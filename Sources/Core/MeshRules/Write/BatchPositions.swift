// SPDX-License-Identifier: Apache-2.0

/// Where the writes to one scope are in a client's batch. Other requests have no positions.
package struct BatchPositions: Sendable {
    /// The index in the batch of each write, in the order of the writes.
    package var indexes: [Int] = []

    /// Attributes a refusal to one of the writes, if that has a position.
    package func attribute(_ refusal: WriteRefusal, toWrite index: Int) -> WriteRefusal {
        guard indexes.indices.contains(index) else { return refusal }
        // A refused decrement is not wrapped in `inBatch`, because the server must recognise it and
        // ask its peers for the right to subtract more, before it responds to the client.
        guard case .floor(var shortage) = refusal else { return .inBatch(indexes[index], refusal) }
        shortage.batchIndex = indexes[index]
        return .floor(shortage)
    }
}
