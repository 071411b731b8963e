// SPDX-License-Identifier: Apache-2.0

/// Decides whether the results that were saved with a sheet's formulas can be trusted.
///
/// Many libraries that write xlsx cannot evaluate formulas. They flag the sheet for calculation,
/// and save 0 or nothing unless given a result. In such a sheet, zeros count as placeholders only
/// if there is no other result.
package struct FormulaTrust {
    /// Whether the workbook or the sheet says that it has yet to be calculated.
    package var needsCalculation: Bool
    private var hasRealResult = false

    package init(needsCalculation: Bool) { self.needsCalculation = needsCalculation }

    package mutating func add(result: Bytes?) {
        guard !hasRealResult, let result, !result.isEmpty else { return }
        hasRealResult = Double(result.string) != 0
    }

    /// The note for each formula with a saved result, once all results have been added.
    package var note: CellNote? { !needsCalculation ? nil : hasRealResult ? .stale : .uncalculated }
}
