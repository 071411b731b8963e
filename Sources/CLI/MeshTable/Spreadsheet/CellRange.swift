// SPDX-License-Identifier: Apache-2.0

/// A rectangle of cells, such as `B2:C5` or `B2`.
package struct CellRange {
    package let columns: ClosedRange<Int>
    package let lines: ClosedRange<Int>

    package init?(_ reference: String) {
        let corners = reference.split(separator: ":")
        let columns = corners.compactMap { CellText.column(of: String($0)) }
        let lines = corners.compactMap { Int32($0.drop(while: \.isLetter)) }
        guard let left = columns.min(), let right = columns.max(),
            let top = lines.min(), let bottom = lines.max()
        else { return nil }
        self.columns = left...right
        self.lines = Int(top)...Int(bottom)
    }
}
