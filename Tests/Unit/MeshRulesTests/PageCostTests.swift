// SPDX-License-Identifier: Apache-2.0

import Glibc
import MeshCore
import MeshIndex
import MeshQuery
import MeshReplication
import MeshRules
import MeshStore
import MeshTesting
import MeshTrust
import Testing

/// Pages through filtered and sorted queries on a small and a large product catalogue. A page of
/// the large one may take at most 30 % more database steps, which rules out scans and full sorts.
@Suite struct `The cost of a sorted page` {
    /// `CATALOGUE_SIZE=5000` compares 5,000 products with 50,000, and prints the counts.
    private let size: Int? = getenv("CATALOGUE_SIZE").flatMap { Int(String(cString: $0)) }
    private let queries: [String] = [
        "kind=eq.k1&order=price", "kind=eq.k1&order=price.desc", "kind=eq.rare&order=price",
        "kind=in.(k1,k2)&order=price.desc", "kind=eq.k1&price=gt.0&price=lt.9&order=price",
        "kind=eq.k1&price=gt.1&order=price.desc", "kind=eq.k1&active=eq.true&order=price",
        "order=price.desc", "order=price,rank.desc", "price=is.null&order=rank.desc",
        "price=not.is.null&order=price", "tags[]=eq.t1&order=rank", "price=gt.0&order=rank",
        "kind=eq.k1", "prefix=p", "kind=eq.none&order=price",
    ]

    private func product(_ number: Int, of count: Int) throws -> Write {
        let kind: String = number % (count / 50) == 0 ? "rare" : "k\(number % 3)"
        let price: String = number % 7 < 2 ? "" : #""price":\#(number % 7 / 2),"#
        let json = """
            {"kind":"\(kind)",\(price)"rank":\(number),"active":\(number % 11 > 2),\
            "tags":["t\(number % 2)"]}
            """
        return Write(
            .put, try RecordKey("p\(1_000_000 + number)"), contentType: "application/json",
            body: Array(json.utf8))
    }

    /// For each query, the database steps of its first page and of its most expensive one.
    private func costs(products count: Int, _ scope: Scope) async throws -> [[Int]] {
        let mesh = try TestMesh()
        let store = try await mesh.centre(["menu": .menu, "prices": .prices])
        defer { withExtendedLifetime(mesh) { store.close() } }
        let json = #"{"fields":["kind","price:number","rank","active","tags[]"]}"#
        let definition = try IndexDefinition(decoding: Array(json.utf8))
        try await store.put(Scope("_indexes@all")!, scope.namespace, json)
        for start in stride(from: 0, to: count, by: 500) {
            let writes = try (start..<min(count, start + 500)).map { try product($0, of: count) }
            _ = try await store.writer.write(WriteRequest(scope: scope, writes: writes))
        }
        let index = FieldIndex(of: store.reader, path: nil)
        var costs: [[Int]] = []
        for text in queries {
            var query = Query(scope.namespace, at: .one("hq"))
            let parameters: [QueryParameters.Parameter] = text.split(separator: "&").map {
                let parts = $0.split(separator: "=")
                return (String(parts[0]), String(parts[1]))
            }
            try QueryParameters.apply(parameters, to: &query, definition)
            _ = try await index.execute(query, timeout: .seconds(600))
            index.follower.drain()
            var steps: [Int] = []
            while true {
                let answer: ResultPage = try await index.execute(query)
                steps.append(answer.steps)
                guard let next = answer.next else { break }
                query.page = next
            }
            costs.append([steps[0], steps.reduce(0, max)])
        }
        return costs
    }

    @Test(arguments: ["menu@all", "prices@site/hq"])
    func `does not grow with the catalogue`(scope: String) async throws {
        let small = try await costs(products: size ?? 500, Scope(scope)!)
        let large = try await costs(products: size.map { 10 * $0 } ?? 2000, Scope(scope)!)
        for (query, (few, many)) in zip(queries, zip(small, large)) {
            if size != nil { print(scope, query, few, many) }
            #expect(few[0] > 0)
            #expect(zip(few, many).allSatisfy { 10 * $1 <= 13 * $0 }, "\(query): \(few), \(many)")
        }
    }
}

/// Composite indexes are built on demand, up to a limit that these tests have already reached. A
/// *miss* is a query that took extra steps for want of the index `new`.
@Suite struct `The choice of composite indexes` {
    private let full: [String] = (0..<CompositePolicy.indexesMax).map { "old\($0)" }

    private func miss(_ policy: inout CompositePolicy, steps: Int) -> CompositePolicy.Decision? {
        guard policy.noteMiss(of: "new", excessSteps: steps) else { return nil }
        let decision = policy.decide(existing: full)
        policy.finish("new", exists: decision != .skip)
        return decision
    }

    @Test func `builds ever more rarely for queries that keep changing`() {
        var policy = CompositePolicy()
        let builds: [Int] = (1...200).filter { _ in
            (miss(&policy, steps: CompositePolicy.replacementSteps) ?? .skip) != .skip
        }
        // The number of misses that a build requires doubles from 1 up to 64. So seven builds take
        // 127 of the 200 misses, and there is room for at most one more.
        #expect((7...8).contains(builds.count), "\(builds)")
    }

    @Test(arguments: [0, 1])
    func `replaces only an unused index, once the misses cost enough`(unused: Int) {
        var policy = CompositePolicy()
        let early = [miss(&policy, steps: 1), miss(&policy, steps: 1)]
        // The first miss looks for a free slot and finds none. The second is too cheap to consider.
        #expect(early == [.skip, nil])
        for name in full.dropFirst(unused) { policy.noteUse(of: name) }
        let late = miss(&policy, steps: CompositePolicy.replacementSteps)
        #expect(late == (unused == 0 ? .skip : .build(replacing: "old0")))
    }
}
