// SPDX-License-Identifier: Apache-2.0

internal import MeshAPI
internal import MeshCore
internal import MeshReplication
internal import MeshRules
internal import MeshStore

extension MeshError {
    package static let largeValueAdvice: String =
        "store a larger value as a file, with PUT /v1/files/{namespace}/{key}"

    /// The same error, naming the write of a batch that caused it.
    ///
    /// - Parameter key: is left out if it is too long or not UTF-8.
    package func naming(write index: Int, key: [UInt8]?) -> MeshError {
        let name: String? = key.flatMap {
            $0.count <= RecordKey.byteCountMax ? String(validating: $0, as: UTF8.self) : nil
        }
        var text: String = description
        if code == .preconditionFailed, let name { text = "'\(name)': \(text)" }
        // Released versions of meshctl look for this prefix.
        var error = MeshError(code, "write \(index): \(text)")
        (error.write, error.key) = (index, name)
        return error
    }

    /// The same error, naming the write of `request` that the store refused, if it is a batch.
    func namingWrite(of request: WriteRequest, refusedWith cause: StoreError) -> MeshError {
        guard case .refused(let refusal) = cause else { return self }
        let parts: [WriteRequest.Part] = [request.first] + request.others
        let refused: Int? =
            switch refusal {
            case .inBatch(let index, _): index
            case .floor(let shortage), .outcomeUnknown(.rightsElsewhere(let shortage)):
                shortage.batchIndex
            case .notGranted(let scope): parts.first { $0.scope == scope }?.positions.indexes.first
            default: nil
            }
        for part in parts {
            for (index, write) in zip(part.positions.indexes, part.writes) where index == refused {
                return naming(write: index, key: write.key.utf8)
            }
        }
        return self
    }
}

extension Write {
    /// - Parameter code: `tooLarge` for a single write and `limit` for a batch, as clients expect.
    func checkSize(failingWith code: ErrorCode) throws(MeshError) {
        guard body.count > Record.bodyBytesMax else { return }
        throw MeshError(
            code,
            "the value has \(body.count) bytes; the limit is \(Record.bodyBytesMax); "
                + MeshError.largeValueAdvice)
    }
}
