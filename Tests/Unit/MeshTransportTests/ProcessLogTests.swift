// SPDX-License-Identifier: Apache-2.0

import Logging
import MeshAPI
import Testing

@testable import Mesh

@Suite struct ProcessLogTests {
    private func entry(_ number: Int, _ level: Logger.Level = .info) -> LogEntry {
        LogEntry(level, code: "test", message: "\(number)", timeMs: UInt64(number) * 1000)
    }

    private func numbers(in ring: LogRing, _ query: LogQuery = LogQuery()) -> [Int] {
        let page = ring.page(query, nowMs: 100_000, bytesMax: 20_000, isJSON: false)
        let found: [Int] = page.lines.compactMap { Int($0.split(separator: " ").last ?? "") }
        var next: LogQuery = query
        next.before = page.earlier
        return page.earlier == nil ? found : numbers(in: ring, next) + found
    }

    @Test func `the ring keeps its state and the latest lines, and pages through each once`() {
        var ring = LogRing()
        _ = ring.set(state: entry(0))
        for number in 1...3000 { _ = ring.append(entry(number)) }
        #expect(numbers(in: ring) == Array((1...3000).suffix(LogRing.linesMax)))
        #expect(ring.state == entry(0))
    }

    @Test func `a query selects by level and age, also after a step of the clock`() {
        var ring = LogRing()
        for line in [entry(95, .error), entry(3, .warning), entry(90), entry(500)] {
            _ = ring.append(line)
        }
        #expect(numbers(in: ring, LogQuery(since: 10)) == [95, 90, 500])
        #expect(numbers(in: ring, LogQuery(since: .max, level: "warning")) == [95, 3])
    }

    @Test func `a corrupt slot costs one line, which another copy restores`() {
        var ring = LogRing()
        var file: [UInt8] = Array(repeating: 0, count: 8 * LogRing.slotBytes)
        for (index, slot) in (1...3).flatMap({ ring.append(entry($0)) }) {
            let start: Int = index * LogRing.slotBytes
            file.replaceSubrange(start..<start + LogRing.slotBytes, with: slot.encoded)
        }
        let intact: LogRing.Slots = LogRing.slots(inFile: file.dropLast())
        file[3 * LogRing.slotBytes + 19] ^= 1
        let damaged: LogRing.Slots = LogRing.slots(inFile: file)
        #expect(numbers(in: LogRing(merging: [damaged])) == [1, 3])
        var merged = LogRing(merging: [damaged, intact])
        #expect(merged.slots(missingFrom: damaged).count == 1)
        _ = merged.append(entry(4))
        #expect(numbers(in: merged) == [1, 2, 3, 4])
    }

    @Test(arguments: ["", "a", "a\t"])
    func `a long line is shortened between characters, and says so`(start: String) {
        let text: String = start + String(repeating: "€", count: 400)
        let slot = LogRing.Slot(LogEntry(.info, code: "test", message: text), sequence: 1)
        #expect(slot.encoded.count == LogRing.slotBytes)
        #expect(LogRing.Slot(decoding: slot.encoded[...])?.entry?.message.hasSuffix("€…") == true)
    }

    @Test(arguments: [
        ("PUT /v1/records/people/ann/1?site=s1", "PUT /v1/records/people/(hidden)"),
        ("DELETE /v1/files/scans/ann", "DELETE /v1/files/scans/(hidden)"),
        ("the site's key 'ann o' 'neil' exists", "the site's key (hidden) exists"),
        ("not 'unclosed", "not (hidden)"),
        ("at postgres://me:p@ss@db/x failed", "at postgres://(hidden)@db/x failed"),
        ("host=db password=secret", "host=db password=(hidden)"),
        ("run 'meshctl conflicts'.", "run 'meshctl conflicts'."),
    ])
    func `keys and passwords are not stored`(text: String, stored: String) {
        let entry: LogEntry = LogRedaction.apply(
            to: LogEntry(.error, code: "test", message: text, fields: ["error": text]))
        #expect(entry.message == stored && entry.fields == ["error": stored])
    }

    @Test func `an unrecorded exit is explained by systemd, the phase or the boot`() {
        #expect(ExitReason(wasReady: true, isSameBoot: true, serviceResult: nil) == .crash)
        #expect(ExitReason(wasReady: true, isSameBoot: false, serviceResult: nil) == .powerCut)
        #expect(
            ExitReason(wasReady: false, isSameBoot: false, serviceResult: nil) == .interruptedStart)
        #expect(ExitReason(wasReady: false, isSameBoot: true, serviceResult: "signal") == .crash)
        #expect(
            ExitReason(wasReady: true, isSameBoot: true, serviceResult: "oom-kill") == .outOfMemory)
    }
}
