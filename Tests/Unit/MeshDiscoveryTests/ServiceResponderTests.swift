// SPDX-License-Identifier: Apache-2.0

import MeshCore
import MeshDiscovery
import MeshTesting
import Testing

/// The queries are built byte by byte from the RFCs, without the product's encoder. The record
/// types are A (1), PTR (12), TXT (16), SRV (33) and ANY (255).
@Suite struct `The DNS-SD responder` {
    private let start = Instant(nanoseconds: 0)
    private let service = OfferedService(
        server: "till-1", site: "s12", node: TestMesh.bytes(0xab, 7), port: 7373,
        addresses: [IPAddress("10.1.2.3")!])

    private func makeResponder() -> ServiceResponder {
        var responder = ServiceResponder()
        _ = responder.offer(service, at: start)
        return responder
    }

    private func name(_ text: String) -> [UInt8] {
        text.split(separator: ".").flatMap { [UInt8($0.utf8.count)] + Array($0.utf8) } + [0]
    }

    /// Encodes a query with one question and an optional known answer.
    private func query(
        _ text: String, _ type: UInt8, known: [UInt8] = [], id: UInt8 = 0
    ) -> [UInt8] {
        [0, id, 0, 0, 0, 1, 0, known.isEmpty ? 0 : 1, 0, 0, 0, 0] + name(text) + [0, type, 0, 1]
            + known
    }

    private func contains(_ bytes: [UInt8], _ part: [UInt8]) -> Bool {
        bytes.indices.contains { bytes[$0...].starts(with: part) }
    }

    @Test func `announces a service twice, and withdraws it with a TTL of zero`() {
        var responder = ServiceResponder()
        let announcements = responder.offer(service, at: start)
        #expect(announcements.count == 2 && responder.offer(service, at: start).isEmpty)
        guard case .multicast(let bytes, after: .zero) = announcements[0] else {
            Issue.record("there is no immediate announcement")
            return
        }
        // The header is that of an authoritative response without questions.
        #expect(bytes.prefix(6) == [0, 0, 0x84, 0, 0, 0])
        // The SRV record has the class IN (1) and a TTL of 120 s, and the address is included.
        #expect(contains(bytes, [0, 33, 0, 1, 0, 0, 0, 120]) && contains(bytes, [10, 1, 2, 3]))
        guard case .multicast(let goodbye, after: .zero)? = responder.offer(nil, at: start).first
        else {
            Issue.record("the service is not withdrawn")
            return
        }
        #expect(contains(goodbye, [0, 33, 0, 1, 0, 0, 0, 0]))
        let later = start.advanced(by: .seconds(9))
        #expect(
            responder.receive(query("_holdfast._tcp.local", 12), from: 5353, at: later).isEmpty)
    }

    @Test(arguments: [
        ("_HOLDFAST._tcp.local", 12), ("_services._dns-sd._udp.local", 12),
        ("holdfast-abababab.local", 1), ("_holdfast._tcp.local", 255),
    ])
    func `multicasts a response to a query for its records`(name: String, type: UInt8) {
        var responder = makeResponder()
        let node = String(service.node.description.prefix(8))
        let request = name.replacing("abababab", with: node)
        let later = start.advanced(by: .seconds(2))
        let effects = responder.receive(query(request, type), from: 5353, at: later)
        guard case .multicast(let bytes, let delay)? = effects.first else {
            Issue.record("\(name) has no answer")
            return
        }
        #expect(delay >= .milliseconds(20) && delay <= .milliseconds(120))
        #expect(contains(bytes, [10, 1, 2, 3]))
        // An immediate repeat of the query gets no response.
        #expect(responder.receive(query(request, type), from: 5353, at: later).isEmpty)
    }

    @Test func `ignores queries for other records, and suppresses known answers`() throws {
        var responder = makeResponder()
        let later = start.advanced(by: .seconds(2))
        for (name, type) in [("_http._tcp.local", 12), ("_holdfast._tcp.local", 16)] {
            let request = query(name, UInt8(type))
            #expect(responder.receive(request, from: 5353, at: later).isEmpty, "\(name)")
        }
        let idPrefix = service.node.description.prefix(8)
        let label = "till-1 \(idPrefix)"
        // The compression pointer refers to the service type at offset 12.
        let target = [UInt8(label.utf8.count)] + Array(label.utf8) + [0xc0, 12]
        // The argument is the second-lowest byte of the TTL, so 16 means 4,096 s and 1 means 256 s.
        // A known answer suppresses the response if at least half of the full 4,500 s is left.
        func known(_ seconds: UInt8) -> [UInt8] {
            [0xc0, 12, 0, 12, 0, 1, 0, 0, seconds, 0, 0, UInt8(target.count)] + target
        }
        let name = "_holdfast._tcp.local"
        let fresh = query(name, 12, known: known(16))
        #expect(responder.receive(fresh, from: 5353, at: later).isEmpty)
        let stale = query(name, 12, known: known(1))
        #expect(!responder.receive(stale, from: 5353, at: later).isEmpty)
    }

    @Test func `replies by unicast to a query from a port other than 5353`() {
        var responder = makeResponder()
        let request = query("_holdfast._tcp.local", 12, id: 77)
        guard case .reply(let bytes)? = responder.receive(request, from: 40_000, at: start).first
        else {
            Issue.record("no reply")
            return
        }
        // The reply repeats the query's ID and question, and has a TTL of 10 s.
        #expect(bytes.prefix(6) == [0, 77, 0x84, 0, 0, 1])
        #expect(contains(bytes, [0, 33, 0, 1, 0, 0, 0, 10]))
    }

    private func reply(to request: [UInt8], server: String, addresses: [IPAddress]) -> [UInt8] {
        var responder = ServiceResponder()
        let offer = OfferedService(
            server: server, site: server, node: service.node, port: 7373, addresses: addresses)
        _ = responder.offer(offer, at: start)
        guard case .reply(let bytes)? = responder.receive(request, from: 40_000, at: start).first
        else { return [] }
        return bytes
    }

    @Test func `truncates a long name but keeps the node ID, and fits its reply into 512 bytes`() {
        let addresses = (1...8).compactMap { IPAddress("fd00::\($0)") }
        let bytes = reply(
            to: query("_holdfast._tcp.local", 12), server: String(repeating: "n", count: 63),
            addresses: addresses)
        // A DNS label has at most 63 bytes: 54 of the name, a space and 8 of the node ID.
        let label = String(repeating: "n", count: 54) + " " + service.node.description.prefix(8)
        #expect(contains(bytes, [63] + label.utf8) && bytes.count <= 512)
        // Only additional records were left out, so the truncation bit is clear.
        #expect(bytes.prefix(8) == [0, 0, 0x84, 0, 0, 1, 0, 1])
    }

    @Test func `does not crash or hang on corrupt queries`() {
        var responder = makeResponder()
        var random = SeededGenerator(seed: 5)
        let valid = query(
            "_holdfast._tcp.local", 12, known: [0xc0, 12, 0, 12, 0, 1, 0, 0, 0, 9, 0, 2, 0xc0, 12])
        for _ in 0..<20_000 {
            var bytes = valid
            for _ in 0...(random.next() % 4) {
                bytes[Int(random.next() % UInt64(bytes.count))] = UInt8(
                    truncatingIfNeeded: random.next())
            }
            _ = responder.receive(Array(bytes.prefix(Int(random.next() % 60))), from: 1, at: start)
            _ = responder.receive(bytes, from: 1, at: start)
        }
        // A name that points at itself.
        _ = responder.receive(
            Array(valid.prefix(12)) + [0xc0, 12, 0, 12, 0, 1], from: 1, at: start)
    }
}
