// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

@testable import MeshTable

/// Tests how `meshctl import` parses numbers, dates and spreadsheet cells in local notations.
///
/// In each table, nil means that the text must be rejected.
@Suite struct NotationTests {
    /// A text, and its JSON value when read with a decimal point and with a decimal comma.
    static let numbers: [(String, String?, String?)] = [
        ("12.90", "12.90", nil), ("4,50", nil, "4.50"), ("1,299", "1299", "1.299"),
        ("0,125", nil, "0.125"), ("1.299,00 €", nil, "1299.00"), ("-$1,299.5", "-1299.5", nil),
        ("1\u{202f}234,5", nil, "1234.5"), ("CHF 1'234.50", "1234.50", nil),
        ("12,34,567", "1234567", nil), ("(4.50)", "-4.50", nil), ("7-", "-7", "-7"),
        (".5", "0.5", nil), ("2.5E-03", "2.5E-03", nil),
        ("340123450000000011", "340123450000000011", "340123450000000011"),
        ("1.2.3", nil, nil), ("12 34", nil, nil), ("--1", nil, nil), ("$", nil, nil),
        ("NaN", nil, nil), ("1e999", nil, nil), ("19%", nil, nil),
    ]

    @Test(arguments: numbers)
    func `reads numbers with either decimal mark`(text: String, point: String?, comma: String?) {
        let found = DecimalMark.allCases.map { mark in
            NumberText(Bytes(text.utf8), mark: mark).map { number in
                var json: [UInt8] = []
                number.appendJSON(to: &json)
                return json[...].string
            }
        }
        #expect(found == [point, comma])
    }

    /// A text, the order to assume if it is ambiguous, and the date in ISO 8601.
    static let dates: [(String, DateOrder, String?)] = [
        ("3/4/2026", .mdy, "2026-03-04"), ("03.04.26", .dmy, "2026-04-03"),
        ("2026/3/4", .dmy, "2026-03-04"), ("4 Mar 2026", .mdy, "2026-03-04"),
        ("March 4, 2026", .dmy, "2026-03-04"), ("1/2/2026 12:05 AM", .mdy, "2026-01-02T00:05:00"),
        ("2026-03-04 10:00:01.5+0100", .ymd, "2026-03-04T10:00:01.5+01:00"),
        ("29.02.2024", .dmy, "2024-02-29"), ("29.02.2100", .dmy, nil), ("13/13/2026", .mdy, nil),
        ("1.2.10", .dmy, nil), ("2026-03-04 25:00", .ymd, nil),
    ]

    @Test(arguments: dates) func `reads dates`(text: String, order: DateOrder, iso: String?) {
        #expect(DateText(Bytes(text.utf8))?.iso(in: order) == iso)
    }

    @Test func `counts days as Foundation does`() {
        for days in stride(from: -30_000, to: 60_000, by: 13) {
            let date = Date(timeIntervalSince1970: Double(days) * 86_400)
            #expect(
                CalendarDate(daysSince1970: days)?.iso == String(date.ISO8601Format().prefix(10)))
        }
    }

    /// An xlsx number format, the value stored in the file, and the text to import.
    static let cells: [(String, String, String)] = [
        ("General", "2.4900000000000002", "2.49"),
        ("0.00E+00", "4.006381333931E12", "4006381333931"),
        ("00000", "417", "00417"), ("#,##0 \"days\"", "3", "3"), ("[Red]0.0", "-1.5", "-1.5"),
        ("[$-409]mmm\\-yy;@", "46085", "2026-03-04"), ("d/m/yy", "59", "1900-02-28"),
        ("h:mm", "0.75", "18:00:00"), ("[h]:mm", "1.5", "36:00:00"),
    ]

    @Test(arguments: cells) func `reads numeric cells`(code: String, stored: String, text: String) {
        #expect(CellFormat(code: code).text(of: Bytes(stored.utf8), uses1904: false)?.text == text)
    }
}
