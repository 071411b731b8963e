// SPDX-License-Identifier: Apache-2.0

import MeshOracle
import Testing

@Suite("A version graph") struct VersionGraphTests {
    private typealias Graph = VersionGraph<String>

    private let first: Graph.Version = Graph.Version(writer: "a", sequence: 1)
    private let second: Graph.Version = Graph.Version(writer: "b", sequence: 1)
    private let third: Graph.Version = Graph.Version(writer: "c", sequence: 1)

    private func coverage(
        of version: Graph.Version, by live: [Graph.Version], in graph: Graph, revoked: String = "",
        cutoff: UInt64 = 0
    ) -> Graph.Coverage {
        var graph: Graph = graph
        return graph.coverage(of: version, by: live) { $0 == revoked && $1 > cutoff }
    }

    @Test func `accepts a version or its successors, and nothing older or concurrent`() {
        var graph = Graph()
        let concurrent = Graph.Version(writer: "d", sequence: 1)
        graph.write(first, over: [])
        graph.write(second, over: [first])
        graph.write(third, over: [second])
        graph.write(concurrent, over: [])
        #expect(coverage(of: first, by: [first], in: graph) == .covered)
        #expect(coverage(of: first, by: [third], in: graph) == .covered)
        #expect(coverage(of: second, by: [first, concurrent], in: graph) == .missing)
        #expect(coverage(of: second, by: [], in: graph) == .missing)
    }

    @Test func `lets the whole key replace a field, but not another field`() {
        var graph = Graph()
        let name = Graph.Version(writer: "a", sequence: 1, field: [1])
        let price = Graph.Version(writer: "a", sequence: 2, field: [2])
        graph.write(name, over: [])
        graph.write(price, over: [name])
        graph.write(second, over: [name, price])
        #expect(coverage(of: name, by: [price], in: graph) == .missing)
        #expect(coverage(of: name, by: [second], in: graph) == .covered)
    }

    @Test func `lets the whole key replace the fields that precede a replaced one`() {
        var graph = Graph()
        let name = Graph.Version(writer: "a", sequence: 1, field: [1])
        let price = Graph.Version(writer: "a", sequence: 2, field: [2])
        let colour = Graph.Version(writer: "a", sequence: 3, field: [3])
        let newPrice = Graph.Version(writer: "b", sequence: 1, field: [2])
        for field in [name, price, colour] { graph.write(field, over: []) }
        graph.write(newPrice, over: [price])
        graph.write(third, over: [newPrice])
        #expect(coverage(of: name, by: [newPrice], in: graph) == .missing)
        #expect(coverage(of: name, by: [third], in: graph) == .covered)
        #expect(coverage(of: colour, by: [third], in: graph) == .missing)
    }

    @Test func `does not extend what a field has seen if that field never arrived`() {
        var graph = Graph()
        let fields = [("c", 1, 1), ("c", 2, 2), ("a", 1, 2), ("a", 2, 3), ("b", 1, 3)].map {
            Graph.Version(writer: $0.0, sequence: $0.1, field: [$0.2])
        }
        for (index, field) in fields.enumerated() {
            graph.write(field, over: index > 0 ? [fields[index - 1]] : [])
        }
        let wholes = ["d", "e"].map { Graph.Version(writer: $0, sequence: 1) }
        graph.write(wholes[0], over: [fields[4]])
        graph.write(wholes[1], over: [wholes[0]])
        #expect(coverage(of: fields[0], by: [wholes[1]], in: graph) == .missing)
    }

    @Test func `lets a version that no client wrote excuse only earlier writes`() {
        var graph = Graph()
        graph.write(first, over: [])
        graph.write(third, over: [second])
        #expect(coverage(of: first, by: [second], in: graph) == .uncertain)
        #expect(coverage(of: third, by: [second], in: graph) == .missing)
    }

    @Test func `excuses only the versions that a revoked server wrote or replaced`() {
        var graph = Graph()
        graph.write(first, over: [])
        graph.write(second, over: [first])
        graph.write(third, over: [second])
        #expect(coverage(of: first, by: [], in: graph, revoked: "b") == .uncertain)
        #expect(coverage(of: second, by: [], in: graph, revoked: "b") == .uncertain)
        #expect(coverage(of: third, by: [], in: graph, revoked: "b") == .missing)
    }

    @Test func `excuses a version before the cutoff only if one past it replaced it`() {
        var graph = Graph()
        graph.write(first, over: [])
        #expect(coverage(of: first, by: [], in: graph, revoked: "a", cutoff: 1) == .missing)
        graph.write(Graph.Version(writer: "a", sequence: 2), over: [first])
        #expect(coverage(of: first, by: [], in: graph, revoked: "a", cutoff: 1) == .uncertain)
    }
}
