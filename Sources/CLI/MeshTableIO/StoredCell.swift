// SPDX-License-Identifier: Apache-2.0

import MeshTable

/// A cell as an xlsx sheet stores it: a `c` element with a value (`v` or `is`) and a formula (`f`).
struct StoredCell {
    let reference: String
    /// `n` (number), `b` (Boolean), `d` (date), `e` (error), `s` (index of a shared string),
    /// `inlineStr` (text) or `str` (a formula's text result).
    let type: String
    let style: Int
    private(set) var value: Bytes?
    private(set) var hasFormula = false
    /// The cells that an array formula fills. Only the first of them has the formula.
    private(set) var filledRange: CellRange?

    /// Whether a formula has no saved result. An empty result is valid only for a text formula.
    var lacksResult: Bool { hasFormula && (value.map { $0.isEmpty && type != "str" } ?? true) }

    /// Reads the element that has just started.
    init(_ attributes: XMLEvents.Attributes, from events: XMLEvents) throws {
        reference = attributes["r"] ?? ""
        type = attributes["t"] ?? "n"
        style = attributes["s"].flatMap { Int($0) } ?? 0
        while let event = try events.next() {
            switch event {
            case .start("v", _): value = try events.text()[...]
            case .start("is", _): value = try events.text(of: "t")[...]
            case .start("f", let formula):
                hasFormula = true
                if formula["t"] != "shared" { filledRange = formula["ref"].flatMap(CellRange.init) }
            case .end("c"): return
            default: break
            }
        }
    }
}
