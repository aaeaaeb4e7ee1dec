import tseslint from 'typescript-eslint'
import { exempt } from './scripts/lint/exempt.mjs'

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
    languageOptions: { parser: tseslint.parser, parserOptions: { project: './tsconfig.json' } },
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
      'src/**/{s3-client,placement-input,regexp,folder-errors,tls-errors}.ts',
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
