// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import Glibc
import MeshSimulator

/// What the simulator's own process has used.
struct ProcessUsage: UsageMeter {
    var cpuMicroseconds: Int {
        var time = timespec()
        clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
        return time.tv_sec * 1_000_000 + time.tv_nsec / 1000
    }

    /// Reads the totals at the end of glibc's `malloc_info`.
    func heapBytes() throws -> Int {
        // Swift does not import malloc.h.
        typealias Report = @convention(c) (CInt, UnsafeMutableRawPointer) -> CInt
        guard let symbol = dlsym(nil, "malloc_info"), let file = tmpfile() else {
            throw ValidationError("the heap cannot be measured")
        }
        defer { fclose(file) }
        _ = unsafeBitCast(symbol, to: Report.self)(0, UnsafeMutableRawPointer(file))
        rewind(file)
        let bytes: [UInt8] = Array(
            AnyIterator<UInt8> { UInt8(exactly: fgetc(file)) })
        let lines: [Substring] = String(decoding: bytes, as: UTF8.self).split(separator: "\n")
        func size(_ element: String) throws -> Int {
            let line: Substring? = lines.last { $0.hasPrefix("<\(element)") }
            let value: Substring? = line?.split(separator: "\"").dropLast().last
            guard let value, let size = Int(value) else {
                throw ValidationError("malloc_info lacks \(element)")
            }
            return size
        }
        let held: Int = try size(#"system type="current""#) + size(#"total type="mmap""#)
        let free: Int = try size(#"total type="fast""#) + size(#"total type="rest""#)
        return held - free
    }
}
