import { builtinModules } from 'node:module'
import { importX } from 'eslint-plugin-import-x'
import tseslint from 'typescript-eslint'
import { exempt } from './scripts/lint/exempt.mjs'
import { splitDeclarations } from './scripts/lint/split-declarations.mjs'

/** The rules that need no type information. */
const plainRules = {
  'no-empty': ['error', { allowEmptyCatch: false }],
  'no-var': 'error',
  'prefer-const': 'error',
  eqeqeq: 'error',
  'no-debugger': 'error',
  '@typescript-eslint/no-unused-vars': ['error', { argsIgnorePattern: '^_', varsIgnorePattern: '^_', caughtErrorsIgnorePattern: '^_' }],
}

const isSentence = (/** @type {string} */ path) => `:matches([${path}.name=/^(message|reason)$/], [${path}.property.name=/^(message|reason)$/])`
const sentenceMatches = [
  `CallExpression[callee.property.name=/^(includes|startsWith|endsWith|match)$/][arguments.0.type=/Literal$/]${isSentence('callee.object')}`,
  `CallExpression[callee.property.name=/^(test|exec)$/]${isSentence('arguments.0')}`,
].map(selector => ({ selector, message: 'Decide on a code or a field, never on a message of karst.' }))

/** Assertions whose second argument is a pattern. */
const matchers = 'CallExpression[callee.property.name=/^(match|matchStrict|has|hasStrict|resolveMatch|rejects|throws)$/]'
const emptyList = 'ArrayExpression[elements.length=0]'
const pattern = `${matchers} > :matches(ObjectExpression, ArrayExpression):nth-child(2)`
const emptyListInPattern = {
  selector: `${pattern}[elements.length=0], ${pattern} > ${emptyList}, ${pattern} :matches(Property, ArrayExpression) > ${emptyList}`,
  message: 'In tap, [] in a pattern matches any list. Write { length: 0 }, or use t.strictSame.',
}

const timerNames = ['Timeout', 'Interval', 'Immediate'].flatMap(kind => [`set${kind}`, `clear${kind}`])
const useRealTime = 'Use Env, or realTime of src/common/real-time.ts.'

/** These may use the operating system. The rest of src/ gets time, randomness and I/O from `Env`, so that the simulator can run it. */
const systemFiles = [
  'src/{api,backup,cli,config,datadir,deploy,health,http,metrics,recovery,runtime,security,server,sim,supervisor,tenancy,verify}/**',
  'src/{client/connect,coprocessor/pool,dashboard/page,gateway/grpc,transport/sockets,transport/tls}/**',
  'src/engine/{disk-probe,key-ring,log-codec,native,native-raft-log,rocks-engine,rocks-ingest-files}.ts',
  'src/coprocessor/{libraries,types/time-zone}.ts',
  'src/common/real-time.ts',
]
/** These also use no promise and no module of Node. */
const pureFiles = [
  'src/{common,meta,mvcc,pd/core,raft,store,txn/actions}/**/*.ts',
  'src/coprocessor/{executors,expr,functions,plan,types}/**/*.ts',
  'src/rawkv/{codec,evaluator,limits}.ts',
  'src/client/routing/{region-cache,route}.ts',
]
/** These convert or print a given time. They may use `Date`, but not its clock. */
const dateValueFiles = ['src/client/table/{text-forms,values}.ts', 'src/client/txn/errors.ts']
const generatedFiles = '**/generated/**'

const useEnv = 'The simulator runs this file, so use Env. eslint.config.mjs lists the files that need not.'
const systemGlobals = [...timerNames, 'performance', 'queueMicrotask', 'crypto', 'WeakRef', 'FinalizationRegistry', 'Intl', 'global']
const systemProperties = [
  { object: 'Date', property: 'now' },
  { object: 'Temporal', property: 'Now' },
  { object: 'Math', property: 'random' },
  ...['Math', 'process'].map(property => ({ object: 'globalThis', property })),
  ...['hrtime', 'nextTick', 'env', 'pid', 'exit'].map(property => ({ object: 'process', property })),
].map(entry => ({ ...entry, message: useEnv }))
const localeCompare = { property: 'localeCompare', message: 'The result depends on the machine, and the simulator runs this file.' }
/** Node's modules without their prefix. */
const bareBuiltins = `^(${builtinModules.join('|')})$`
const runtimeImports = '^\\..*/(runtime/|real-time\\.js$)'
const currentDate = { selector: 'CallExpression[callee.name=Date], NewExpression[callee.name=Date][arguments.length=0]', message: useEnv }
const promises = {
  selector: 'Identifier[name=Promise], :function[async=true], AwaitExpression, ForOfStatement[await=true]',
  message: 'This file is pure, so use a callback instead of a promise.',
}

/** @param {string[]} names */
const restrictGlobals = names => ['error', { globals: names.map(name => ({ name, message: useEnv })), checkGlobalObject: true }]
/** @param {string[]} regexes */
const restrictImports = (...regexes) => ['error', { patterns: regexes.map(regex => ({ regex, message: useEnv })) }]

// When several blocks set a rule for one file, only the options of the last one apply.
export default tseslint.config(
  { ignores: ['dist/**', 'build/**', 'node_modules/**', 'entry/built/**', 'entry/generated/**', ...exempt] },
  {
    files: ['{scripts,entry,bin,examples,packaging}/**/*.{js,mjs,cjs,mts}', '*.mjs'],
    plugins: { '@typescript-eslint': tseslint.plugin },
    languageOptions: { parser: tseslint.parser },
    linterOptions: { reportUnusedDisableDirectives: 'error' },
    rules: plainRules,
  },
  {
    files: ['src/**/*.{ts,tsx}', 'test/**/*.ts', 'bench/**/*.ts'],
    ignores: ['src/wire/generated/**'],
    plugins: { '@typescript-eslint': tseslint.plugin },
    languageOptions: { parser: tseslint.parser, parserOptions: { project: './test/tsconfig.json' } },
    linterOptions: { reportUnusedDisableDirectives: 'error' },
    rules: {
      ...plainRules,
      '@typescript-eslint/no-explicit-any': 'error',
      '@typescript-eslint/no-floating-promises': 'error',
      '@typescript-eslint/no-misused-promises': ['error', { checksVoidReturn: false }],
      '@typescript-eslint/switch-exhaustiveness-check': ['error', { considerDefaultExhaustiveForUnions: true }],
      '@typescript-eslint/consistent-type-imports': 'error',
    },
  },
  {
    files: ['src/**/*.ts'],
    ignores: [
      // The simulator checks messages, and reads kvproto errors that have only a text.
      'src/sim/**',
      // These read the messages of libraries and of the addon.
      'src/**/{s3-client,tunnels,placement-input,regexp,folder-errors,tls-errors}.ts',
    ],
    rules: { 'no-restricted-syntax': ['error', ...sentenceMatches] },
  },
  {
    // These run in a user's tests, whose runner may have replaced the globals with fakes.
    files: ['src/{client,transport,engine}/**/*.ts', 'src/server/{cluster,settled}.ts'],
    rules: {
      'no-restricted-globals': ['error', ...timerNames.map(name => ({ name, message: useRealTime }))],
      'no-restricted-imports': ['error', ...['node:timers', 'node:timers/promises'].map(name => ({ name, message: useRealTime }))],
      'no-restricted-properties': ['error', ...['Date', 'performance'].map(object => ({ object, property: 'now', message: useRealTime }))],
    },
  },
  {
    files: ['src/**/*.ts'],
    ignores: [...systemFiles, generatedFiles],
    rules: {
      'no-restricted-globals': restrictGlobals([...systemGlobals, 'Date']),
      'no-restricted-properties': ['error', ...systemProperties, localeCompare],
      'no-restricted-imports': restrictImports(runtimeImports, bareBuiltins, '^node:(?!buffer$)'),
    },
  },
  // These sort rows only for display.
  { files: ['src/dashboard/{format,node-view}.ts'], rules: { 'no-restricted-properties': ['error', ...systemProperties] } },
  { files: ['src/index.ts'], rules: { 'no-restricted-imports': restrictImports('^node:(?!buffer$)') } },
  {
    files: dateValueFiles,
    rules: { 'no-restricted-globals': restrictGlobals(systemGlobals), 'no-restricted-syntax': ['error', ...sentenceMatches, currentDate] },
  },
  {
    files: pureFiles,
    ignores: [...systemFiles, generatedFiles],
    rules: { 'no-restricted-imports': restrictImports(runtimeImports, bareBuiltins, '^node:') },
  },
  {
    files: pureFiles,
    // An interface may have promises for its callers.
    ignores: [...systemFiles, generatedFiles, '**/*api.ts', 'src/common/env.ts'],
    rules: { 'no-restricted-syntax': ['error', ...sentenceMatches, promises] },
  },
  { files: ['src/coprocessor/functions/text/regexp.ts'], rules: { 'no-restricted-syntax': ['error', promises] } },
  {
    // The formatter wraps code at 120 columns. `max-len` is for comments and strings, which it leaves alone.
    files: ['src/**/*.{ts,tsx}'],
    ignores: [generatedFiles],
    rules: { 'max-len': ['error', 140], 'max-lines': ['error', 750], 'max-lines-per-function': ['error', { max: 105, IIFEs: true }] },
  },
  { files: ['{test,bench}/**/*.ts'], ignores: [generatedFiles], rules: { 'max-len': ['error', 160] } },
  {
    files: ['src/**/*.{ts,tsx}', '{test,bench}/**/*.ts'],
    ignores: [generatedFiles],
    plugins: { 'import-x': importX, karst: { rules: { 'split-declarations': splitDeclarations } } },
    // Without a resolver, imports are compared by their text, which is faster.
    settings: { 'import-x/resolver-next': [] },
    rules: {
      'import-x/no-duplicates': ['error', { 'prefer-inline': true }],
      // With `verbatimModuleSyntax`, `import { type A }` still loads the file, and `import type { A }` does not.
      '@typescript-eslint/no-import-type-side-effects': 'error',
      'karst/split-declarations': 'error',
    },
  },
  {
    // The page runs in a browser, and has its types.
    files: ['src/dashboard/page/*.tsx'],
    languageOptions: { parserOptions: { project: './src/dashboard/page/tsconfig.json' } },
  },
  {
    // Written by a program. It is named here so that a list of changed files may have it.
    files: ['src/wire/generated/**/*.ts'],
    languageOptions: { parser: tseslint.parser },
    linterOptions: { reportUnusedDisableDirectives: 'off' },
  },
  {
    files: ['test/**/*.ts'],
    rules: {
      // tap waits for its own subtests; a top-level t.test(...) needs no await.
      '@typescript-eslint/no-floating-promises': 'off',
      'no-restricted-syntax': ['error', emptyListInPattern],
    },
  },
)
