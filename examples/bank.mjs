// The application under test: it moves money between accounts. Nothing in it is specific to the simulator.
const decoder = new TextDecoder()
const accountKey = name => `account/${name}`
const toAmount = value => Number(decoder.decode(value))

export async function openAccounts(client, names, amount) {
  await client.transact(txn => { for (const name of names) txn.put(accountKey(name), String(amount)) })
}

/** @returns false if the balance is too low */
export function transfer(client, from, to, amount) {
  return client.transact(async txn => {
    const [left, right] = (await txn.batchGet([accountKey(from), accountKey(to)])).map(toAmount)
    if (left < amount) return false
    txn.put(accountKey(from), String(left - amount))
    txn.put(accountKey(to), String(right + amount))
    return true
  })
}

/** `transfer` with a bug: it reads the balances outside the transaction, so they can change before it writes. */
export async function carelessTransfer(client, from, to, amount) {
  const [left, right] = (await client.snapshot().batchGet([accountKey(from), accountKey(to)])).map(toAmount)
  if (left < amount) return false
  await client.transact(txn => {
    txn.put(accountKey(from), String(left - amount))
    txn.put(accountKey(to), String(right + amount))
  })
  return true
}

export async function totalOf(client, names) {
  const values = await client.snapshot().batchGet(names.map(accountKey))
  return values.map(toAmount).reduce((sum, amount) => sum + amount, 0)
}
