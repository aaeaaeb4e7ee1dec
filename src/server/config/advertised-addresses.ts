import { withoutScheme } from './fields.js'
import type { Rule, Values } from './fields.js'

const wildcard = /^(0+(\.0+){0,3}|\[[0:]+\]):/

/** An address that is given to others must not be a wildcard. @param addressesOf  by default the key's own value */
export const reachableRule = (key: string, addressesOf = (values: Values): readonly string[] => [values.list(key)].flat()): Rule => ({
  keys: [key], isForNewData: true,
  check: values => {
    const any = addressesOf(values).find(address => wildcard.test(withoutScheme(address)))
    return any && `${key} has the wildcard address ${any}, which nobody can connect to; use an address that others can reach`
  },
})
