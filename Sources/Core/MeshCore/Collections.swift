// SPDX-License-Identifier: Apache-2.0

extension Array {
    /// Consecutive slices of `size` elements. The last one may be shorter.
    @inlinable package func chunks(of size: Int) -> [ArraySlice<Element>] {
        stride(from: 0, to: count, by: size).map { self[$0...].prefix(size) }
    }
}

extension RandomAccessCollection where Index == Int {
    /// Finds by binary search the first index, or the end, from which all elements match.
    @inlinable package func partitionPoint(where isPast: (Element) -> Bool) -> Int {
        var (low, high): (Int, Int) = (startIndex, endIndex)
        while low < high {
            let middle: Int = (low + high) / 2
            if isPast(self[middle]) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}
