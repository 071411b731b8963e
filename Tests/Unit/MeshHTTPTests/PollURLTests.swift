// SPDX-License-Identifier: Apache-2.0

import Foundation
import MeshAPI
import MeshCore
import MeshReplication
import Testing

@testable import MeshHTTP

private func node(_ byte: UInt8) -> NodeID { NodeID([UInt8](repeating: byte, count: 32))! }

private func dot(_ sequence: UInt64, of writer: UInt8 = 1) -> Dot {
    Dot(author: Author(node: node(writer), generation: WriterGeneration(0xab)), sequence: sequence)
}

private let menu = Scope(namespace: "menu", audience: .all)
private let orders = Scope(namespace: "orders", audience: .site("s1"))
private let otherNode = String(repeating: "02", count: 32)
private let at = "at=0101010101010101-ff"

/// This server is node 1, and it has taken each request at 255 ns.
@Suite struct `The URL that polls a request` {
    private let urls: PollURL = PollURL(node: node(1))
    private let time: Instant = Instant(nanoseconds: 255)

    /// Splits what follows `/v1/acknowledgements/` as the router does, and reads it.
    private func read(_ text: String) throws -> PendingRequest {
        let url = try #require(URLComponents(string: text))
        let path: [Substring] = url.percentEncodedPath.split(separator: "/").suffix(2)
        func parameter(_ name: String) -> String? {
            url.queryItems?.first { $0.name == name }?.value
        }
        return try urls.request(
            scope: path[0].removingPercentEncoding ?? "", place: String(path[1]),
            also: parameter("also"), at: parameter("at"))
    }

    private static let examples: [(parts: [PendingRequest.Part], text: String)] = [
        ([.init(scope: orders, dots: [dot(7)])], "orders@site%2Fs1/ab-7?ack=central"),
        ([.init(scope: menu, dots: [dot(7, of: 2)])], "menu@all/\(otherNode)-ab-7?ack=central"),
        (
            [.init(scope: menu, dots: [dot(7)], reliedOn: [dot(7).author])],
            "menu@all/\(String(repeating: "01", count: 32))-ab-7?ack=central"
        ),
        ([.init(scope: menu, dots: [dot(7)], isShortened: true)], "menu@all/ab-7~?ack=central"),
        ([.init(scope: menu, dots: [])], "menu@all/0-0?ack=central"),
        (
            [.init(scope: menu, dots: [dot(7), dot(8, of: 2)]), .init(scope: orders, dots: [])],
            "orders@site%2Fs1/0-0?ack=central&also=menu@all:ab-7,menu@all:\(otherNode)-ab-8"
        ),
    ]

    @Test(arguments: examples.indices)
    func `reads what it has written`(index: Int) throws {
        let request = PendingRequest(parts: Self.examples[index].parts, time: time)
        let text: String = urls.text(request, at: .central)
        #expect(text == "/v1/acknowledgements/\(Self.examples[index].text)&\(at)")
        #expect(try read(text) == request)
    }

    @Test func `names every scope, but at most 16 places`() throws {
        let parts: [PendingRequest.Part] = [
            .init(scope: menu, dots: (1...40).map { dot(7, of: $0) }),
            .init(scope: orders, dots: [dot(9)]),
        ]
        let request = try read(urls.text(PendingRequest(parts: parts, time: time), at: .central))
        #expect(request.parts.map(\.dots) == [Array(parts[0].dots.prefix(15)), [dot(9)]])
    }

    @Test(arguments: [16, 17] as [UInt64])
    func `says so if it leaves versions out`(count: UInt64) throws {
        let part = PendingRequest.Part(scope: menu, dots: (1...count).map { dot($0) })
        let request = try read(urls.text(PendingRequest(parts: [part], time: time), at: .central))
        #expect(request.parts[0].isShortened == (count == 17))
    }

    @Test func `reads the longest URL of the previous release`() throws {
        let also: String = (2...64).map { "orders@site%2Fs1:ab-\($0)" }.joined(separator: ",")
        let request: PendingRequest = try read("/menu@all/ab-1?ack=central&also=\(also)")
        #expect(request.time == nil)
        #expect(request.parts.map(\.dots) == [[dot(1)], (2...64).map { dot($0) }])
        #expect(try read(urls.text(request, at: .central)).time == nil)
    }

    private static let refusals: [String: (text: String, code: ErrorCode)] = [
        "another server": ("menu@all/ab-1?at=0202020202020202-ff", .notFound),
        "no scope": ("menu/ab-1", .badScope),
        "no sequence number": ("menu@all/ab", .badPlace),
        "sequence number 0": ("menu@all/ab-0?\(at)", .badPlace),
        "a huge sequence number": ("menu@all/ab-\(UInt64.max)", .badPlace),
        "a short node": ("menu@all/0202-ab-1?\(at)", .badPlace),
        "a node without a server": ("menu@all/\(otherNode)-ab-1", .notFound),
        "no place and no server": ("menu@all/0-0", .notFound),
        "no time": ("menu@all/ab-1?at=0101010101010101", .badPlace),
        "a huge time": ("menu@all/ab-1?\(at)fffffffffffffff", .badPlace),
        "an item without a place": ("menu@all/ab-1?also=menu@all", .badPlace),
        "65 places": (
            "menu@all/ab-1?also=" + String(repeating: "menu@all:ab-1,", count: 64), .badPlace
        ),
    ]

    @Test(arguments: refusals.keys.sorted())
    func `refuses bad input`(name: String) throws {
        let (text, code) = try #require(Self.refusals[name])
        let problem = #expect(throws: Problem.self) { try read("/\(text)") }
        #expect(problem?.code == Problem(code, "").code)
    }
}
