// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshBasics
import MeshProcess
import Testing

/// The server links only FoundationEssentials, and has its own helpers for text, dates, files and
/// subprocesses. The text helpers are compared with full Foundation.
@Suite struct `Replacements for full Foundation` {
    @Test(arguments: [
        "", " ", "a\r\n", "\u{a0}\u{200b}a b\u{2028}", " \u{301}a", "é/+~😀", "%", "%2", "%zz",
        "%ff",
        "%C3%A9%2f+", "%ED%A0%80",
    ])
    func `trim and percent-encode text like Foundation`(text: String) {
        #expect(text.stripped == text.trimmingCharacters(in: .whitespacesAndNewlines))
        #expect(text.percentDecoded == text.removingPercentEncoding)
        let unreserved = CharacterSet.urlQueryAllowed.subtracting(
            CharacterSet(charactersIn: "!$&'()*+,/:;=?@"))
        #expect(
            PercentEncoding.encode(text)
                == text.addingPercentEncoding(withAllowedCharacters: unreserved))
    }

    @Test(arguments: [0, 0.25, 9.96, 1e300, -1.5])
    func `round numbers like Foundation`(number: Double) {
        #expect(number.fixed(places: 1) == String(format: "%.1f", number))
    }

    @Test func `accept only valid dates and times`() {
        #expect(LocalMinute.isValid("2028-02-29T23:59"))
        for text in [
            "2027-02-29T06:00", "2027-1-01T06:00", "2027-01-01T06:60", "2027:01-01T06:00", "",
        ] {
            #expect(!LocalMinute.isValid(text))
        }
    }

    @Test func `read a pipe to its end and report the exit code`() throws {
        let script = "head -c 700000 /dev/zero; cat >&2; exit 3"
        let (code, output, errors) = try Subprocess.run(["sh", "-c", script], input: [1, 2])
        #expect((code, output.count, errors) == (3, 700_000, [1, 2]))
        #expect(try Subprocess.run(["sh", "-c", "kill -9 $$"], input: []).code == 137)
    }

    @Test func `close a child's other descriptors on request`() throws {
        let file = SystemFile(owning: open("/dev/null", O_RDONLY), name: "null")
        defer { withExtendedLifetime(file) {} }
        let words: [String] = ["sh", "-c", "test -e /dev/fd/\(file.descriptor)"]
        #expect(try Subprocess("/bin/sh", arguments: words).wait() == 0)
        #expect(try Subprocess("/bin/sh", arguments: words, isolating: [.descriptors]).wait() == 1)
    }

    @Test func `name the file and the cause of a failed write`() {
        let error = #expect(throws: SystemError.self) {
            try SystemFile("/dev/full", for: .write).write([1])
        }
        #expect(error?.description == "/dev/full: No space left on device")
    }
}
