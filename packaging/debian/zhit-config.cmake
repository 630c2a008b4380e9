# find_package(zhit) gives the target zhit::zhit, also called zhit::headers, for the C and C++ headers.
include(CMakeFindDependencyMacro)
find_dependency(Threads)

# If the project has already fetched zhit, it keeps those headers. Their alias is still pending.
if(TARGET zhit_from_source AND NOT TARGET zhit::zhit)
    add_library(zhit::zhit ALIAS zhit_from_source)
endif()

get_filename_component(zhit_INCLUDE_DIR "${CMAKE_CURRENT_LIST_DIR}/../../../include" ABSOLUTE)
foreach(zhit_target zhit::zhit zhit::headers)
    if(NOT TARGET ${zhit_target})
        add_library(${zhit_target} INTERFACE IMPORTED)
        set_target_properties(${zhit_target} PROPERTIES
            INTERFACE_INCLUDE_DIRECTORIES "${zhit_INCLUDE_DIR}"
            INTERFACE_COMPILE_FEATURES "$<$<BOOL:$<CXX_COMPILER_ID>>:cxx_std_17>"
            INTERFACE_LINK_LIBRARIES Threads::Threads)
    endif()
endforeach()
