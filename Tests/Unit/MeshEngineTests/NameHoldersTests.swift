// SPDX-License-Identifier: Apache-2.0

import MeshCore
@testable import MeshEngine
import MeshMembership
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// A replacement server enrols under the name of the one that it replaces. Every server must agree
/// on which node has the name, so the enrolment ticket with the highest serial wins.
@Suite struct `A server name` {
    @Test func `belongs to the newest ticket, in any order of claims`() throws {
        let mesh = try TestMesh()
        let one = mesh.identity("till").certificate
        let other = mesh.identity("till").certificate
        try #require(one.node != other.node)
        let isOneEarlier =
            one.ticket.serial == other.ticket.serial
            ? one.node < other.node
            : one.ticket.serial.lexicographicallyPrecedes(other.ticket.serial)
        let (first, last) = isOneEarlier ? (one, other) : (other, one)
        var holders = NameHolders()
        // `claim` returns who loses or regains the name, and `.init()` means nobody. The older
        // ticket loses even if it is presented last.
        #expect(holders.claim(first) == .init())
        #expect(holders.claim(last) == .init(displaced: first.node))
        #expect(holders.claim(first) == .init(displaced: first.node))
        #expect(holders.successor(of: first) == last.node)
        #expect(holders.successor(of: last) == nil)
    }

    @Test func `returns to the previous holder when it is released`() throws {
        let mesh = try TestMesh()
        let servers = (0..<3).map { _ in mesh.identity("till").certificate }
            .sorted { $0.ticket.serial.lexicographicallyPrecedes($1.ticket.serial) }
        let (first, second, last) = (servers[0], servers[1], servers[2])
        var holders = NameHolders()
        for server in servers { _ = holders.claim(server) }
        // `freeName` returns the node that regains the name.
        #expect(holders.freeName(last.node) == second.node)
        #expect(holders.freeName(last.node) == nil)
        #expect(holders.claim(second, isCancelled: true) == .init(reinstated: first.node))
        #expect(holders.claim(first) == .init())
        #expect(holders.successor(of: first) == nil)
        #expect(holders.name(of: second.node) == nil)
        #expect(holders.hasName(first.node) && !holders.hasName(second.node))
    }

    @Test func `is free for another server once its holder is renamed`() throws {
        let mesh = try TestMesh()
        let key = TestMesh.key(7, 7)
        let old = mesh.identity("till-1", key: key).certificate
        let renamed = mesh.identity("till-2", key: key).certificate
        let other = mesh.identity("till-1").certificate
        for order in [[old, renamed, other], [renamed, old, other], [old, renamed, other, old]] {
            var holders = NameHolders()
            #expect(order.allSatisfy { holders.claim($0) == .init() })
            #expect(holders.successor(of: renamed) == nil)
            #expect(holders.successor(of: other) == nil)
        }
    }
}
