// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshDiscovery
import MeshTesting
import Testing

/// A responder of DNS-SD, asked in bytes that are written by hand from the RFCs.
@Suite struct `A server that apps look for` {
    private let start = Instant(nanoseconds: 0)
    private let service = OfferedService(
        server: "till-1", site: "s12", node: TestMesh.bytes(0xab, 7), port: 7373,
        addresses: [IPAddress("10.1.2.3")!])

    private func offered() -> ServiceResponder {
        var responder = ServiceResponder()
        _ = responder.offer(service, at: start)
        return responder
    }

    private func name(_ text: String) -> [UInt8] {
        text.split(separator: ".").flatMap { [UInt8($0.utf8.count)] + Array($0.utf8) } + [0]
    }

    /// A question for a name of a type.
    private func query(
        _ text: String, _ type: UInt8, known: [UInt8] = [], id: UInt8 = 0
    ) -> [UInt8] {
        [0, id, 0, 0, 0, 1, 0, known.isEmpty ? 0 : 1, 0, 0, 0, 0] + name(text) + [0, type, 0, 1]
            + known
    }

    private func holds(_ bytes: [UInt8], _ part: [UInt8]) -> Bool {
        bytes.indices.contains { bytes[$0...].starts(with: part) }
    }

    @Test func `says so twice when it comes, and once when it goes`() {
        var responder = ServiceResponder()
        let told = responder.offer(service, at: start)
        #expect(told.count == 2 && responder.offer(service, at: start).isEmpty)
        guard case .tell(let bytes, after: .zero) = told[0] else {
            Issue.record("nothing is told at once")
            return
        }
        // An answer with authority, and no question.
        #expect(bytes.prefix(6) == [0, 0, 0x84, 0, 0, 0])
        #expect(holds(bytes, [0, 33, 0, 1, 0, 0, 0, 120]) && holds(bytes, [10, 1, 2, 3]))
        guard case .tell(let gone, after: .zero)? = responder.offer(nil, at: start).first else {
            Issue.record("nobody hears that it goes")
            return
        }
        #expect(holds(gone, [0, 33, 0, 1, 0, 0, 0, 0]))
        let later = start.advanced(by: .seconds(9))
        #expect(
            responder.receive(query("_holdfast._tcp.local", 12), from: 5353, at: later).isEmpty)
    }

    @Test(arguments: [
        ("_HOLDFAST._tcp.local", 12), ("_services._dns-sd._udp.local", 12),
        ("holdfast-abababab.local", 1), ("_holdfast._tcp.local", 255),
    ])
    func `answers all for what it has`(name: String, type: UInt8) {
        var responder = offered()
        let node = String(service.node.description.prefix(8))
        let asked = name.replacing("abababab", with: node)
        let later = start.advanced(by: .seconds(2))
        let effects = responder.receive(query(asked, type), from: 5353, at: later)
        guard case .tell(let bytes, let delay)? = effects.first else {
            Issue.record("\(name) has no answer")
            return
        }
        #expect(delay >= .milliseconds(20) && delay <= .milliseconds(120))
        #expect(holds(bytes, [10, 1, 2, 3]))
        // Whoever asks again at once has heard it.
        #expect(responder.receive(query(asked, type), from: 5353, at: later).isEmpty)
    }

    @Test func `is silent on what others have, and on what the asker knows`() throws {
        var responder = offered()
        let later = start.advanced(by: .seconds(2))
        for (name, type) in [("_http._tcp.local", 12), ("_holdfast._tcp.local", 16)] {
            let asked = query(name, UInt8(type))
            #expect(responder.receive(asked, from: 5353, at: later).isEmpty, "\(name)")
        }
        let mark = service.node.description.prefix(8)
        let label = "till-1 \(mark)"
        // The name of the type stands at byte 12 of the message.
        let target = [UInt8(label.utf8.count)] + Array(label.utf8) + [0xc0, 12]
        func known(_ seconds: UInt8) -> [UInt8] {
            [0xc0, 12, 0, 12, 0, 1, 0, 0, seconds, 0, 0, UInt8(target.count)] + target
        }
        let name = "_holdfast._tcp.local"
        let fresh = query(name, 12, known: known(16))
        #expect(responder.receive(fresh, from: 5353, at: later).isEmpty)
        let stale = query(name, 12, known: known(1))
        #expect(!responder.receive(stale, from: 5353, at: later).isEmpty)
    }

    @Test func `answers whoever asks as of an ordinary server for himself`() {
        var responder = offered()
        let asked = query("_holdfast._tcp.local", 12, id: 77)
        guard case .reply(let bytes)? = responder.receive(asked, from: 40_000, at: start).first
        else {
            Issue.record("no reply")
            return
        }
        // With his number and his question, and nothing that he may keep for long.
        #expect(bytes.prefix(6) == [0, 77, 0x84, 0, 0, 1])
        #expect(holds(bytes, [0, 33, 0, 1, 0, 0, 0, 10]))
    }

    private func reply(to asked: [UInt8], server: String, addresses: [IPAddress]) -> [UInt8] {
        var responder = ServiceResponder()
        let offer = OfferedService(
            server: server, site: server, node: service.node, port: 7373, addresses: addresses)
        _ = responder.offer(offer, at: start)
        guard case .reply(let bytes)? = responder.receive(asked, from: 40_000, at: start).first
        else { return [] }
        return bytes
    }

    @Test func `shortens a long name but keeps its mark, and fits its reply into 512 bytes`() {
        let addresses = (1...8).compactMap { IPAddress("fd00::\($0)") }
        let bytes = reply(
            to: query("_holdfast._tcp.local", 12), server: String(repeating: "n", count: 63),
            addresses: addresses)
        let label = String(repeating: "n", count: 54) + " " + service.node.description.prefix(8)
        #expect(holds(bytes, [63] + label.utf8) && bytes.count <= 512)
        // Only additional records were left out, so the truncation bit is clear.
        #expect(bytes.prefix(8) == [0, 0, 0x84, 0, 0, 1, 0, 1])
    }

    @Test func `takes any bytes`() {
        var responder = offered()
        var random = SeededGenerator(seed: 5)
        let whole = query(
            "_holdfast._tcp.local", 12, known: [0xc0, 12, 0, 12, 0, 1, 0, 0, 0, 9, 0, 2, 0xc0, 12])
        for _ in 0..<20_000 {
            var bytes = whole
            for _ in 0...(random.next() % 4) {
                bytes[Int(random.next() % UInt64(bytes.count))] = UInt8(
                    truncatingIfNeeded: random.next())
            }
            _ = responder.receive(Array(bytes.prefix(Int(random.next() % 60))), from: 1, at: start)
            _ = responder.receive(bytes, from: 1, at: start)
        }
        // A name that points at itself.
        _ = responder.receive(
            Array(whole.prefix(12)) + [0xc0, 12, 0, 12, 0, 1], from: 1, at: start)
    }
}
