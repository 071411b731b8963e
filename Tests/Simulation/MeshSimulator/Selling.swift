// SPDX-License-Identifier: Apache-2.0

internal import MeshCore
internal import MeshCrypto
internal import MeshEngine
internal import MeshReplication
internal import MeshRules
internal import MeshStore

/// What shops sell of a counter that is not to fall below nothing, as their customers and suppliers
/// would count it.
struct Sales {
    /// The namespace of such counters.
    static let namespace = "seats"

    private struct Shop {
        /// By what was answered: what came in, less what was sold.
        var sum: Int64 = 0
        /// What may have come in or been sold, since nobody was answered.
        var unknown: (added: Int64, sold: Int64) = (0, 0)
        /// Whether a disk there has lost something, or a server and its writes went for good: then
        /// more may have been sold than there was.
        var isSpoilt = false
    }

    private var shops: [String: Shop] = [:]

    /// An app asks for an increment. Until it is answered nobody knows.
    mutating func ask(_ site: String, _ amount: Int64) { note(site, amount, times: 1) }

    /// The app is answered.
    mutating func answer(_ site: String, _ amount: Int64, isDone: Bool) {
        note(site, amount, times: -1)
        if isDone { shops[site]?.sum += amount }
    }

    private mutating func note(_ site: String, _ amount: Int64, times: Int64) {
        shops[site, default: Shop()].unknown.added += max(0, amount) * times
        shops[site, default: Shop()].unknown.sold += max(0, -amount) * times
    }

    /// Something went for good that a site had written.
    mutating func spoil(_ site: String) { shops[site, default: Shop()].isSpoilt = true }

    /// How many more were sold than can have come in. A later delivery hides that from `judge`.
    func oversold(_ site: String) -> Int64 {
        guard let shop = shops[site], !shop.isSpoilt else { return 0 }
        return max(0, -(shop.sum + shop.unknown.added))
    }

    /// What is wrong with what a server of a site shows; nil if nothing is.
    func judge(_ site: String, shows value: Int64) -> String? {
        guard let shop = shops[site], !shop.isSpoilt else { return nil }
        if value < 0 { return "\(-value) were sold that were not there" }
        let range = (shop.sum - shop.unknown.sold)...(shop.sum + shop.unknown.added)
        return range.contains(value) ? nil : "\(value) are left, and not \(range)"
    }
}

extension Simulation {
    private static let counter = "seat"

    /// An app sells some, or adds what a supplier has brought.
    func sell(_ node: SimulatedNode) {
        do {
            guard let store = node.store, let policy = try store.policy(of: Sales.namespace),
                policy.writers != .central || node.site == "centre"
            else { return }
            let amount = Int64(1 + random.next() % 4) * (random.next() % 4 == 0 ? 3 : -1)
            let write = Write(.increment(amount, hasFloor: true), try RecordKey(Self.counter))
            var request = WriteRequest(
                scope: policy.scope(of: Sales.namespace, site: node.site), writes: [write])
            let name = "sale \(random.next())"
            request.idempotency = (name, Blake2b.hash(Array(name.utf8)))
            apps.sales.ask(node.site, amount)
            sell(node, request, amount: amount, tries: 16)
        } catch { failed(node, error) }
    }

    private func sell(
        _ node: SimulatedNode, _ request: WriteRequest, amount: Int64, tries: Int
    ) {
        write(
            node, request,
            then: { result in
                switch result {
                case .success:
                    self.apps.sales.answer(node.site, amount, isDone: true)
                    let excess: Int64 = self.apps.sales.oversold(node.site)
                    if excess > 0 { self.fail("\(node.name) sold \(excess) that were not there") }
                case .failure(.floor(let shortage)):
                    self.seek(node, shortage) { holder in
                        guard holder != nil, tries > 1 else {
                            self.mark(.soldOut)
                            return self.apps.sales.answer(node.site, amount, isDone: false)
                        }
                        self.sell(node, request, amount: amount, tries: tries - 1)
                    }
                case .failure(let error):
                    if Self.isRefusal(error) {
                        self.apps.sales.answer(node.site, amount, isDone: false)
                    }
                }
            })
    }

    private func seek(
        _ node: SimulatedNode, _ shortage: FloorShortage,
        reply: @escaping (CounterRights.Holder?) -> Void
    ) {
        let number = random.next()
        node.seeking[number] = reply
        post(
            node,
            .seekRights(
                .init(number: number, shortage.lacking, holders: shortage.holders)))
        let life = node.life
        for times in 1...3 {
            schedule(after: RightsSearch.patience * times) {
                if node.life == life { self.post(node, .patienceEnded) }
            }
        }
    }

    func rightsSought(
        _ node: SimulatedNode, _ number: UInt64, from holder: CounterRights.Holder?
    ) {
        node.seeking.removeValue(forKey: number)?(holder)
    }

    /// A neighbour is given rights, if there are any.
    func transfer(_ node: SimulatedNode, _ id: LinkID, wish: RightsWish) {
        let life = node.life
        schedule(after: .microseconds(Int(200 + random.next() % 3000))) {
            guard node.life == life, let store = node.store else { return }
            _ = Self.wait { done in store.transfer(wish) { done(true) } }
            self.collect(node, store)
            if node.life == life { self.post(node, .transferred(id)) }
        }
    }

    /// Holds every server to what the customers of its site have counted.
    func judgeSales() throws -> String? {
        for node in members {
            guard let value = try counterValue(Self.counter, at: node) else { continue }
            if let fault = apps.sales.judge(node.site, shows: value) {
                return "\(node.name): \(fault)"
            }
        }
        return nil
    }

    /// The value that a server shows of a counter of its site; nil if it has none.
    func counterValue(_ key: String, at node: SimulatedNode) throws -> Int64? {
        guard let store = node.store, let policy = try store.policy(of: Sales.namespace),
            let state = try store.get(
                try RecordKey(key), in: policy.scope(of: Sales.namespace, site: node.site))
        else { return nil }
        let text = String(decoding: state.value?.record.body ?? [], as: UTF8.self)
        return Int64(text.dropFirst(#"{"value":"#.count).dropLast()) ?? .min
    }
}
