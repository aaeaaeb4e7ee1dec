/** tipb's `ScalarFuncSig`: a number, and the names that count up from it. */
const runs: readonly (readonly [number, string])[] = [
  [1, 'CastIntAsInt CastIntAsReal CastIntAsString CastIntAsDecimal CastIntAsTime CastIntAsDuration CastIntAsJson'],
  [
    10,
    'CastRealAsInt CastRealAsReal CastRealAsString CastRealAsDecimal CastRealAsTime CastRealAsDuration CastRealAsJson',
  ],
  [
    20,
    'CastDecimalAsInt CastDecimalAsReal CastDecimalAsString CastDecimalAsDecimal CastDecimalAsTime CastDecimalAsDuration',
  ],
  [26, 'CastDecimalAsJson'],
  [
    30,
    'CastStringAsInt CastStringAsReal CastStringAsString CastStringAsDecimal CastStringAsTime CastStringAsDuration CastStringAsJson',
  ],
  [
    40,
    'CastTimeAsInt CastTimeAsReal CastTimeAsString CastTimeAsDecimal CastTimeAsTime CastTimeAsDuration CastTimeAsJson',
  ],
  [
    50,
    'CastDurationAsInt CastDurationAsReal CastDurationAsString CastDurationAsDecimal CastDurationAsTime CastDurationAsDuration',
  ],
  [56, 'CastDurationAsJson'],
  [
    60,
    'CastJsonAsInt CastJsonAsReal CastJsonAsString CastJsonAsDecimal CastJsonAsTime CastJsonAsDuration CastJsonAsJson',
  ],
  [100, 'LTInt LTReal LTDecimal LTString LTTime LTDuration LTJson'],
  [110, 'LEInt LEReal LEDecimal LEString LETime LEDuration LEJson'],
  [120, 'GTInt GTReal GTDecimal GTString GTTime GTDuration GTJson'],
  [130, 'GEInt GEReal GEDecimal GEString GETime GEDuration GEJson'],
  [140, 'EQInt EQReal EQDecimal EQString EQTime EQDuration EQJson'],
  [150, 'NEInt NEReal NEDecimal NEString NETime NEDuration NEJson'],
  [160, 'NullEQInt NullEQReal NullEQDecimal NullEQString NullEQTime NullEQDuration NullEQJson'],
  [200, 'PlusReal PlusDecimal'],
  [203, 'PlusInt MinusReal MinusDecimal'],
  [
    207,
    'MinusInt MultiplyReal MultiplyDecimal MultiplyInt DivideReal DivideDecimal IntDivideInt IntDivideDecimal ModReal ModDecimal',
  ],
  [
    217,
    'ModInt MultiplyIntUnsigned PlusIntUnsignedUnsigned PlusIntUnsignedSigned PlusIntSignedUnsigned PlusIntSignedSigned',
  ],
  [223, 'ModIntUnsignedUnsigned ModIntUnsignedSigned ModIntSignedUnsigned ModIntSignedSigned MinusIntUnsignedUnsigned'],
  [
    228,
    'MinusIntUnsignedSigned MinusIntSignedUnsigned MinusIntSignedSigned MinusIntForcedUnsignedUnsigned MinusIntForcedUnsignedSigned',
  ],
  [
    233,
    'MinusIntForcedSignedUnsigned IntDivideIntUnsignedUnsigned IntDivideIntUnsignedSigned IntDivideIntSignedSigned',
  ],
  [237, 'IntDivideIntSignedUnsigned'],
  [
    2101,
    'AbsInt AbsUInt AbsReal AbsDecimal CeilIntToDec CeilIntToInt CeilDecToInt CeilDecToDec CeilReal FloorIntToDec FloorIntToInt',
  ],
  [2112, 'FloorDecToInt FloorDecToDec FloorReal'],
  [2121, 'RoundReal RoundInt RoundDec RoundWithFracReal RoundWithFracInt RoundWithFracDec'],
  [
    2131,
    'Log1Arg Log2Args Log2 Log10 Rand RandWithSeedFirstGen Pow Conv CRC32 Sign Sqrt Acos Asin Atan1Arg Atan2Args Cos Cot Degrees Exp',
  ],
  [2150, 'PI Radians Sin Tan TruncateInt TruncateReal TruncateDecimal TruncateUint'],
  [
    3101,
    'LogicalAnd LogicalOr LogicalXor UnaryNotInt UnaryNotDecimal UnaryNotReal UnaryNotJSON UnaryMinusInt UnaryMinusReal',
  ],
  [
    3110,
    'UnaryMinusDecimal DecimalIsNull DurationIsNull RealIsNull StringIsNull TimeIsNull IntIsNull JsonIsNull BitAndSig BitOrSig',
  ],
  [
    3120,
    'BitXorSig BitNegSig IntIsTrue RealIsTrue DecimalIsTrue IntIsFalse RealIsFalse DecimalIsFalse BitCount LeftShift RightShift',
  ],
  [
    3131,
    'GetParamString GetVar RowSig SetVar ValuesDecimal ValuesDuration ValuesInt ValuesJSON ValuesReal ValuesString ValuesTime',
  ],
  [
    3142,
    'IntIsTrueWithNull RealIsTrueWithNull DecimalIsTrueWithNull IntIsFalseWithNull RealIsFalseWithNull DecimalIsFalseWithNull',
  ],
  [4001, 'InInt InReal InDecimal InString InTime InDuration InJson'],
  [
    4101,
    'IfNullInt IfNullReal IfNullDecimal IfNullString IfNullTime IfNullDuration IfInt IfReal IfDecimal IfString IfTime IfDuration',
  ],
  [4113, 'IfNullJson IfJson'],
  [
    4201,
    'CoalesceInt CoalesceReal CoalesceDecimal CoalesceString CoalesceTime CoalesceDuration CoalesceJson CaseWhenInt CaseWhenReal',
  ],
  [
    4210,
    'CaseWhenDecimal CaseWhenString CaseWhenTime CaseWhenDuration CaseWhenJson GreatestInt GreatestReal GreatestDecimal',
  ],
  [4218, 'GreatestString GreatestTime LeastInt LeastReal LeastDecimal LeastString LeastTime IntervalInt IntervalReal'],
  [
    4309,
    'IlikeSig LikeSig RegexpSig RegexpUTF8Sig RegexpLikeSig RegexpLikeUTF8Sig RegexpInStrSig RegexpInStrUTF8Sig RegexpReplaceSig',
  ],
  [4318, 'RegexpReplaceUTF8Sig RegexpSubstrSig RegexpSubstrUTF8Sig'],
  [
    4501,
    'AesDecrypt AesEncrypt Compress MD5 Password RandomBytes SHA1 SHA2 Uncompress UncompressedLength AesDecryptIV AesEncryptIV',
  ],
  [4513, 'Encode Decode SM3'],
  [
    4521,
    'Database FoundRows CurrentUser User ConnectionID LastInsertID LastInsertIDWithID Version TiDBVersion RowCount',
  ],
  [
    4551,
    'Sleep Lock ReleaseLock DecimalAnyValue DurationAnyValue IntAnyValue JSONAnyValue RealAnyValue StringAnyValue TimeAnyValue',
  ],
  [
    4561,
    'InetAton InetNtoa Inet6Aton Inet6Ntoa IsIPv4 IsIPv4Compat IsIPv4Mapped IsIPv6 UUID VitessHash IsUUID TiDBShard GroupingSig',
  ],
  [4574, 'UUIDv4 UUIDv7 UUIDVersion UUIDTimestamp'],
  [
    5001,
    'JsonExtractSig JsonUnquoteSig JsonTypeSig JsonSetSig JsonInsertSig JsonReplaceSig JsonRemoveSig JsonMergeSig JsonObjectSig',
  ],
  [
    5010,
    'JsonArraySig JsonValidJsonSig JsonContainsSig JsonArrayAppendSig JsonArrayInsertSig JsonMergePatchSig JsonMergePreserveSig',
  ],
  [
    5017,
    'JsonContainsPathSig JsonPrettySig JsonQuoteSig JsonSearchSig JsonStorageSizeSig JsonDepthSig JsonKeysSig JsonLengthSig',
  ],
  [5025, 'JsonKeys2ArgsSig JsonValidStringSig JsonValidOthersSig JsonStorageFreeSig JsonMemberOfSig'],
  [
    5110,
    'VecAsTextSig VecFromTextSig VecDimsSig VecL1DistanceSig VecL2DistanceSig VecNegativeInnerProductSig VecCosineDistanceSig',
  ],
  [5117, 'VecL2NormSig'],
  [
    5141,
    'PlusVectorFloat32 MinusVectorFloat32 MultiplyVectorFloat32 VectorFloat32AnyValue CoalesceVectorFloat32 LTVectorFloat32',
  ],
  [
    5147,
    'LEVectorFloat32 GTVectorFloat32 GreatestVectorFloat32 LeastVectorFloat32 GEVectorFloat32 EQVectorFloat32 NEVectorFloat32',
  ],
  [
    5154,
    'NullEQVectorFloat32 VectorFloat32IsNull VectorFloat32IsTrue VectorFloat32IsFalse VectorFloat32IsTrueWithNull',
  ],
  [5159, 'VectorFloat32IsFalseWithNull IfNullVectorFloat32 IfVectorFloat32 CaseWhenVectorFloat32'],
  [
    5180,
    'CastStringAsVectorFloat32 CastVectorFloat32AsInt CastVectorFloat32AsReal CastVectorFloat32AsString CastVectorFloat32AsDecimal',
  ],
  [
    5185,
    'CastVectorFloat32AsTime CastVectorFloat32AsDuration CastVectorFloat32AsJson CastVectorFloat32AsVectorFloat32',
  ],
  [
    6001,
    'DateFormatSig DateLiteral DateDiff NullTimeDiff TimeStringTimeDiff DurationStringTimeDiff DurationDurationTimeDiff',
  ],
  [
    6008,
    'StringTimeTimeDiff StringDurationTimeDiff StringStringTimeDiff TimeTimeTimeDiff Date Hour Minute Second MicroSecond Month',
  ],
  [
    6018,
    'MonthName NowWithArg NowWithoutArg DayName DayOfMonth DayOfWeek DayOfYear WeekWithMode WeekWithoutMode WeekDay WeekOfYear Year',
  ],
  [
    6030,
    'YearWeekWithMode YearWeekWithoutMode GetFormat SysDateWithFsp SysDateWithoutFsp CurrentDate CurrentTime0Arg CurrentTime1Arg',
  ],
  [
    6038,
    'Time TimeLiteral UTCDate UTCTimestampWithArg UTCTimestampWithoutArg AddDatetimeAndDuration AddDatetimeAndString',
  ],
  [
    6045,
    'AddTimeDateTimeNull AddStringAndDuration AddStringAndString AddTimeStringNull AddDurationAndDuration AddDurationAndString',
  ],
  [
    6051,
    'AddTimeDurationNull AddDateAndDuration AddDateAndString SubDatetimeAndDuration SubDatetimeAndString SubTimeDateTimeNull',
  ],
  [
    6057,
    'SubStringAndDuration SubStringAndString SubTimeStringNull SubDurationAndDuration SubDurationAndString SubTimeDurationNull',
  ],
  [
    6063,
    'SubDateAndDuration SubDateAndString UnixTimestampCurrent UnixTimestampInt UnixTimestampDec ConvertTz MakeDate MakeTime',
  ],
  [
    6071,
    'PeriodAdd PeriodDiff Quarter SecToTime TimeToSec TimestampAdd ToDays ToSeconds UTCTimeWithArg UTCTimeWithoutArg Timestamp1Arg',
  ],
  [
    6082,
    'Timestamp2Args TimestampLiteral LastDay StrToDateDate StrToDateDatetime StrToDateDuration FromUnixTime1Arg FromUnixTime2Arg',
  ],
  [
    6090,
    'ExtractDatetime ExtractDuration AddDateStringString AddDateStringInt AddDateStringDecimal AddDateIntString AddDateIntInt',
  ],
  [
    6097,
    'AddDateDatetimeString AddDateDatetimeInt SubDateStringString SubDateStringInt SubDateStringDecimal SubDateIntString',
  ],
  [
    6103,
    'SubDateIntInt SubDateDatetimeString SubDateDatetimeInt FromDays TimeFormat TimestampDiff SubDateStringReal SubDateIntReal',
  ],
  [
    6111,
    'SubDateIntDecimal SubDateDatetimeReal SubDateDatetimeDecimal SubDateDurationString SubDateDurationInt SubDateDurationReal',
  ],
  [
    6117,
    'SubDateDurationDecimal AddDateStringReal AddDateIntReal AddDateIntDecimal AddDateDatetimeReal AddDateDatetimeDecimal',
  ],
  [
    6123,
    'AddDateDurationString AddDateDurationInt AddDateDurationReal AddDateDurationDecimal ExtractDatetimeFromString AddDateRealString',
  ],
  [6129, 'AddDateRealInt AddDateRealReal AddDateRealDecimal AddDateDecimalString AddDateDecimalInt AddDateDecimalReal'],
  [
    6135,
    'AddDateDecimalDecimal SubDateRealString SubDateRealInt SubDateRealReal SubDateRealDecimal SubDateDecimalString',
  ],
  [
    6141,
    'SubDateDecimalInt SubDateDecimalReal SubDateDecimalDecimal AddDateDurationStringDatetime AddDateDurationIntDatetime',
  ],
  [
    6146,
    'AddDateDurationRealDatetime AddDateDurationDecimalDatetime SubDateDurationStringDatetime SubDateDurationIntDatetime',
  ],
  [6150, 'SubDateDurationRealDatetime SubDateDurationDecimalDatetime'],
  [
    7001,
    'BitLength Bin ASCII Char CharLengthUTF8 Concat ConcatWS Convert Elt ExportSet3Arg ExportSet4Arg ExportSet5Arg FieldInt',
  ],
  [
    7014,
    'FieldReal FieldString FindInSet Format FormatWithLocale FromBase64 HexIntArg HexStrArg InsertUTF8 Insert InstrUTF8 Instr LTrim',
  ],
  [
    7027,
    'LeftUTF8 Left Length Locate2ArgsUTF8 Locate3ArgsUTF8 Locate2Args Locate3Args Lower LpadUTF8 Lpad MakeSet OctInt OctString Ord',
  ],
  [
    7041,
    'Quote RTrim Repeat Replace ReverseUTF8 Reverse RightUTF8 Right RpadUTF8 Rpad Space Strcmp Substring2ArgsUTF8 Substring3ArgsUTF8',
  ],
  [
    7055,
    'Substring2Args Substring3Args SubstringIndex ToBase64 Trim1Arg Trim2Args Trim3Args UnHex UpperUTF8 Upper CharLength LowerUTF8',
  ],
  [
    7067,
    'GreatestDuration GreatestCmpStringAsTime LeastDuration LeastCmpStringAsTime ToBinary FromBinary GreatestCmpStringAsDate',
  ],
  [7074, 'LeastCmpStringAsDate GreatestDate LeastDate'],
]

export const signatureNames: ReadonlyMap<number, string> = new Map(
  runs.flatMap(([first, names]) => names.split(' ').map((name, at) => [first + at, name] as const)),
)
