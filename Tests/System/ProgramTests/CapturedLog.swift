// SPDX-License-Identifier: Apache-2.0

import Foundation
import Synchronization

/// Output of a process, written by one thread and searched by another.
final class CapturedLog: Sendable {
    private let bytes = Mutex(Data())

    func append(_ data: Data) { bytes.withLock { $0.append(data) } }

    func count(of text: String) -> Int {
        bytes.withLock { String(decoding: $0, as: UTF8.self) }.ranges(of: text).count
    }
}
