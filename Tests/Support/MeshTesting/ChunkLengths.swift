// SPDX-License-Identifier: Apache-2.0

package import MeshContent

extension Chunker {
    package static func lengths(_ bytes: [UInt8]) -> [Int] {
        bytes.withUnsafeBytes { buffer in
            var lengths: [Int] = []
            var start = 0
            while start < buffer.count {
                let length = firstChunkLength(UnsafeRawBufferPointer(rebasing: buffer[start...]))
                lengths.append(length)
                start += length
            }
            return lengths
        }
    }
}
